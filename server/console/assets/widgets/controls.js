// Buttons, tabs, and the filters that write to the address.

import { parameter, pathText, setParameters } from "../address.js";
import { h } from "../dom.js";
import { icon } from "./icons.js";

const SEARCH_DELAY_MS = 200;

let searchTimer = 0;

/**
 * @param {View} label
 * @param {() => unknown} onclick
 * @param {"primary" | "danger"} [kind]
 */
export function button(label, onclick, kind) {
  return h("button.button", { type: "button", class: kind, onclick }, label);
}

/**
 * @param {import("./icons.js").IconName} name
 * @param {string} label
 * @param {() => unknown} onclick
 * @param {string} [shortcut]
 */
export function iconButton(name, label, onclick, shortcut) {
  const title = shortcut ? `${label} (${shortcut})` : label;
  return h(
    "button.button.quiet.square",
    { type: "button", onclick, title, "aria-label": label, "data-shortcut": shortcut },
    icon(name),
  );
}

/**
 * The field for the parameter `q`.
 * @param {string} label
 */
export function searchField(label) {
  const path = pathText();
  const search = (/** @type {string} */ q, /** @type {number} */ delayMs) => {
    clearTimeout(searchTimer);
    searchTimer = setTimeout(() => pathText() === path && setParameters({ q, page: "" }), delayMs);
  };
  return h(
    "label.search",
    {},
    icon("search"),
    h("input", {
      type: "search",
      value: parameter("q"),
      placeholder: label,
      "aria-label": label,
      "data-shortcut": "/",
      spellcheck: "false",
      autocomplete: "off",
      maxlength: 250,
      oninput: ({ target }) => search(target.value, SEARCH_DELAY_MS),
      onchange: ({ target }) => search(target.value, 0),
    }),
    h("kbd", { "aria-hidden": "true" }, "/"),
  );
}

/**
 * A check box for a parameter that is `true` or absent.
 * @param {string} label
 * @param {string} name
 */
export function filterCheckbox(label, name) {
  return h(
    "label.checkbox",
    {},
    h("input", {
      type: "checkbox",
      checked: parameter(name) === "true",
      onchange: ({ target }) => setParameters({ [name]: target.checked ? "true" : "", page: "" }),
    }),
    label,
  );
}

/**
 * A choice for a parameter.
 * @param {string} label
 * @param {string} name
 * @param {[value: string, label: string][]} choices
 */
export function filterSelect(label, name, choices) {
  return select(choices, {
    "aria-label": label,
    value: parameter(name),
    onchange: ({ target }) => setParameters({ [name]: target.value, page: "" }),
  });
}

/**
 * @param {[value: string, label: string][]} choices
 * @param {ElementViewProperties} properties
 */
export function select(choices, properties) {
  return h(
    "select",
    properties,
    choices.map(([value, label]) => h("option", { value }, label)),
  );
}

/**
 * A few choices side by side.
 * @param {string} label
 * @param {[value: string, label: string][]} choices
 * @param {string} chosen
 * @param {(value: string) => void} choose
 */
export function segmented(label, choices, chosen, choose) {
  return h(
    "div.segmented",
    { role: "group", "aria-label": label },
    choices.map(([value, text]) =>
      h(
        "button",
        { type: "button", "aria-pressed": String(value === chosen), onclick: () => choose(value) },
        text,
      ),
    ),
  );
}

/**
 * Links to the parts of a page, and the part that the address names, or else the first one.
 * @param {{ path: string, label: string, count?: string, content: () => View }[]} parts
 * @param {string} wanted
 * @param {(path: string) => string} linkTo
 */
export function tabs(parts, wanted, linkTo) {
  const current = parts.find((part) => part.path === wanted) ?? parts[0];
  const links = parts.map((part, index) =>
    h(
      "a",
      {
        href: linkTo(part.path),
        "aria-current": part === current && "page",
        "data-shortcut": index + 1,
      },
      part.label,
      part.count && h("span.tab-count", {}, part.count),
    ),
  );
  return [
    h("nav.tabs", { "aria-label": "Tabs" }, links),
    h("div.stack", { key: current.path }, current.content()),
  ];
}
