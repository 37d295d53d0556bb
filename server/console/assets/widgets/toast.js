// A short confirmation at the bottom of the window.

import { h, redraw } from "../dom.js";

const TOAST_DURATION_MS = 5000;

let message = "";
let timer = 0;

/** @param {string} text */
export function showToast(text) {
  message = text;
  clearTimeout(timer);
  timer = setTimeout(() => {
    message = "";
    redraw();
  }, TOAST_DURATION_MS);
  redraw();
}

export function toastView() {
  return h("div.toasts", { role: "status" }, message && h("p", {}, message));
}
