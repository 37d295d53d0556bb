// Light or dark: as the system is, until the user chooses the other one.

import { redraw } from "./dom.js";

const STORAGE_KEY = "chiplog-theme";
const systemIsDark = matchMedia("(prefers-color-scheme: dark)");

export function isDark() {
  const { theme } = document.documentElement.dataset;
  return theme ? theme === "dark" : systemIsDark.matches;
}

export function toggleTheme() {
  const wantsDark = !isDark();
  const theme = wantsDark === systemIsDark.matches ? "" : wantsDark ? "dark" : "light";
  document.documentElement.dataset.theme = theme;
  withStorage((storage) => storage.setItem(STORAGE_KEY, theme));
}

export function restoreTheme() {
  withStorage((storage) => {
    document.documentElement.dataset.theme = storage.getItem(STORAGE_KEY) ?? "";
  });
  // Plots are painted with fixed colours.
  systemIsDark.addEventListener("change", redraw);
}

/** @param {(storage: Storage) => void} use */
function withStorage(use) {
  try {
    use(localStorage);
  } catch {
    // Where the browser forbids storage, the choice lasts until the page is loaded again.
  }
}
