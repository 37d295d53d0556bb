// The dialog that finds a topic, a group or a section by a part of its name.

import { link } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { sentence } from "../format.js";
import { useLiveData } from "../live-data.js";
import { SECTIONS } from "../navigation.js";
import { closeDialog, openDialog } from "./dialog.js";
import { icon } from "./icons.js";

const MATCHES_OF_A_KIND = 6;

/** @typedef {{ icon: import("./icons.js").IconName, label: string, kind: string, href: string }} PaletteMatch */

export function openPalette() {
  let [text, chosen, opensWhenLoaded] = ["", 0, false];
  openDialog("Go to", () => {
    const { matches, isLoading, error } = useMatches(text.trim());
    chosen = Math.max(Math.min(chosen, matches.length - 1), 0);
    // Enter may come before the matches of what was typed.
    if (opensWhenLoaded && !isLoading) {
      opensWhenLoaded = false;
      if (matches[chosen]) queueMicrotask(() => open(matches[chosen]));
    }
    const onkeydown = (/** @type {KeyboardEvent} */ event) => {
      if (event.key === "Enter") opensWhenLoaded = true;
      else if (event.key === "ArrowDown") chosen = chosen + 1 < matches.length ? chosen + 1 : 0;
      else if (event.key === "ArrowUp") chosen = (chosen || matches.length) - 1;
      else return;
      event.preventDefault();
    };
    const option = (/** @type {PaletteMatch} */ match, /** @type {number} */ index) =>
      h(
        "li",
        {
          id: `match-${index}`,
          role: "option",
          "aria-selected": String(index === chosen),
          onclick: () => open(match),
          afterDraw: (element) => index === chosen && element.scrollIntoView({ block: "nearest" }),
        },
        icon(match.icon),
        h("span.clipped", {}, match.label),
        h("span.muted", {}, match.kind),
      );
    return h(
      "div.palette",
      {},
      h(
        "label",
        {},
        icon("search"),
        h("input", {
          role: "combobox",
          placeholder: "Topic, group or page",
          "aria-label": "Topic, group or page",
          "aria-expanded": "true",
          "aria-controls": "matches",
          "aria-activedescendant": matches.length > 0 && `match-${chosen}`,
          spellcheck: "false",
          autocomplete: "off",
          maxlength: 250,
          onkeydown,
          oninput: ({ target }) => ([text, chosen, opensWhenLoaded] = [target.value, 0, false]),
        }),
        h("kbd", {}, "Esc"),
      ),
      h("ul", { id: "matches", role: "listbox", "aria-label": "Matches" }, matches.map(option)),
      error
        ? h("p.muted", {}, sentence(error.message))
        : matches.length === 0 &&
            h("p.muted", {}, isLoading ? "Searching…" : "Nothing has this name."),
    );
  });
}

/** @param {string} q */
function useMatches(q) {
  /** @type {PaletteMatch[]} */
  const matches = SECTIONS.filter(({ label }) => label.toLowerCase().includes(q.toLowerCase())).map(
    (section) => ({
      icon: section.icon,
      label: section.label,
      kind: "Page",
      href: link([section.path]),
    }),
  );
  if (!q) return { matches, isLoading: false, error: undefined };
  const query = { q, size: MATCHES_OF_A_KIND };
  const lists = [
    useNames("topics", "topic", "Topic", { ...query, internal: "true" }),
    useNames("groups", "group", "Group", query),
  ];
  return {
    matches: [...matches, ...lists.flatMap((list) => list.data ?? [])],
    isLoading: lists.some((list) => list.isOutdated || !(list.data ?? list.error)),
    error: lists.find((list) => list.error)?.error,
  };
}

/**
 * @param {"topics" | "groups"} path
 * @param {import("./icons.js").IconName} iconName
 * @param {string} kind
 * @param {QueryParameters} query
 * @returns {import("../live-data.js").LiveData<PaletteMatch[]>}
 */
function useNames(path, iconName, kind, query) {
  return useLiveData({
    subject: `names of ${path}`,
    variant: String(query.q),
    intervalMs: Infinity,
    load: async (signal) => {
      const { items } = await get(path, query, signal);
      return items.map(({ name }) => ({
        icon: iconName,
        label: name,
        kind,
        href: link([path, name]),
      }));
    },
  });
}

/** @param {PaletteMatch} match */
function open(match) {
  closeDialog();
  location.hash = match.href;
}
