// Hands text to the clipboard, and bytes to a file.

import { showToast } from "../widgets/toast.js";

const DOWNLOAD_URL_LIFETIME_MS = 60_000;

/**
 * @param {string} what
 * @param {string} text
 */
export async function copy(what, text) {
  try {
    // `navigator.clipboard` does not exist on plain HTTP, except on loopback.
    if (isSecureContext) await navigator.clipboard.writeText(text);
    else copyByCommand(text);
    showToast(`Copied the ${what}.`);
  } catch {
    showToast("The browser does not allow copying.");
  }
}

/**
 * @param {string} name
 * @param {BlobPart} content
 */
export function download(name, content) {
  const href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), DOWNLOAD_URL_LIFETIME_MS);
}

/** @param {string} text */
function copyByCommand(text) {
  const fill = (/** @type {ClipboardEvent} */ event) => {
    event.clipboardData?.setData("text/plain", text);
    event.preventDefault();
  };
  document.addEventListener("copy", fill);
  const isCopied = document.execCommand("copy");
  document.removeEventListener("copy", fill);
  if (!isCopied) throw new Error("the command copy was refused");
}
