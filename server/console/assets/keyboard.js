// Shortcuts. An element with `data-shortcut="g t"` is clicked or focused by these keys, so a
// shortcut exists exactly while its control is shown.

import { h } from "./dom.js";
import { dialogHeader, openDialog } from "./widgets/dialog.js";
import { openPalette } from "./widgets/palette.js";

/** @type {Record<string, [keys: string, effect: string][]>} */
const SHORTCUTS = {
  "Go to": [
    ["Ctrl K", "Any topic, group or page"],
    ["g o", "Overview"],
    ["g m", "Metrics"],
    ["g f", "Traffic"],
    ["g b", "Brokers"],
    ["g t", "Topics"],
    ["g g", "Groups"],
    ["g r", "Reassignments"],
    ["g a", "ACLs"],
    ["g q", "Quotas"],
    ["u", "The list above this page"],
  ],
  "On a page": [
    ["/", "Search"],
    ["j k", "Next row, previous row"],
    ["Enter", "Open the row"],
    ["[ ]", "Previous page, next page"],
    ["1 2 3", "Tabs, by their position"],
    ["l", "Live tail of records"],
    ["p", "Pause live updates"],
    ["t", "Light or dark"],
    ["Esc", "Close, or leave the field"],
    ["?", "This list"],
  ],
};

/** Whether the last key was the `g` that begins a pair. */
let isAfterPrefix = false;

/** @param {KeyboardEvent} event */
export function handleShortcut(event) {
  if (event.defaultPrevented || event.isComposing || document.querySelector("dialog[open]")) return;
  const target = /** @type {HTMLElement} */ (event.target);
  // Some layouts type `[` with AltGr, which Windows reports as Ctrl and Alt, or with Option.
  const isCommand =
    event.metaKey || (event.ctrlKey && !event.altKey) || (event.altKey && /^\w+$/.test(event.key));
  if (isCommand) {
    if (event.key !== "k" || event.altKey || !document.querySelector("main.page")) return;
    event.preventDefault();
    openPalette();
  } else if (target.matches("input:not([type=checkbox]), textarea, select")) {
    if (event.key === "Escape") document.querySelector("main")?.focus({ preventScroll: true });
    if (
      event.key === "Escape" ||
      (event.key === "ArrowDown" && target.matches("[type=search]") && moveRowFocus(1))
    ) {
      event.preventDefault();
    }
  } else if (handleKey(event.key, target)) {
    event.preventDefault();
  }
}

export function openShortcutList() {
  const section = (/** @type {string} */ title) =>
    h(
      "section",
      {},
      h("h3", {}, title),
      h(
        "dl",
        {},
        SHORTCUTS[title].map(([keys, effect]) =>
          h(
            "div",
            {},
            h("dt", {}, effect),
            h(
              "dd",
              {},
              keys.split(" ").map((key) => h("kbd", {}, key)),
            ),
          ),
        ),
      ),
    );
  openDialog("Keyboard shortcuts", () => [
    dialogHeader("Keyboard shortcuts"),
    h("div.shortcuts", {}, Object.keys(SHORTCUTS).map(section)),
  ]);
}

/**
 * Returns whether the key had an effect.
 * @param {string} key
 * @param {HTMLElement} target
 */
function handleKey(key, target) {
  const hasPrefix = isAfterPrefix;
  isAfterPrefix = key === "g" && !hasPrefix;
  if (hasPrefix) return activate(`g ${key}`);
  const isInRow = target.closest("tbody tr") !== null;
  if (key === "j" || (key === "ArrowDown" && isInRow)) return moveRowFocus(1);
  if (key === "k" || (key === "ArrowUp" && isInRow)) return moveRowFocus(-1);
  if (key === "Enter" && target.matches("tbody tr")) {
    target.click();
    return true;
  }
  return activate(key);
}

/** @param {string} keys */
function activate(keys) {
  const control = document.querySelector(`[data-shortcut="${CSS.escape(keys)}"]`);
  if (control instanceof HTMLInputElement) {
    control.focus();
    control.select();
  } else if (control instanceof HTMLElement) {
    control.click();
  }
  return control !== null;
}

/** @param {1 | -1} step */
function moveRowFocus(step) {
  const rows = [...document.querySelectorAll("main tbody tr[tabindex]")];
  const current = rows.findIndex((row) => row.contains(document.activeElement));
  const next = rows[current < 0 ? 0 : current + step];
  if (next instanceof HTMLElement) {
    next.focus();
    // An open record follows the focus.
    if (rows.some((row) => row.hasAttribute("aria-current"))) next.click();
  }
  return rows.length > 0;
}
