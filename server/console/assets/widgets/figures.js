// Headings, figures, badges and bars.

import { link } from "../address.js";
import { h } from "../dom.js";
import { count, UNKNOWN } from "../format.js";
import { faultAmong, health, isSettling, staleAge, uncheckedText } from "../health.js";

/** @typedef {"good" | "warn" | "bad" | "idle" | "accent"} StatusTone */

/**
 * @param {string} title
 * @param {{ badges?: View, note?: View, actions?: View }} [parts]
 */
export function pageHeader(title, { badges, note, actions } = {}) {
  return h(
    "header.page-header",
    {},
    h("div", {}, h("div.title", {}, h("h1", {}, title), badges), note && h("p.muted", {}, note)),
    h("div.actions", {}, actions),
  );
}

/** @param {{ label: string, value: View, note?: View, tone?: StatusTone | false, href?: string }[]} figures */
export function figureRow(figures) {
  return h(
    "div.figures.card",
    {},
    figures.map(({ label, value, note, tone, href }) =>
      h(
        href ? "a.figure" : "div.figure",
        { href },
        h("span.label", {}, label),
        h("strong", { class: tone }, value),
        note && h("span.note", {}, note),
      ),
    ),
  );
}

/**
 * @param {string} title
 * @param {View} aside
 * @param {View[]} content
 */
export function card(title, aside, ...content) {
  return h("section.card", {}, h("header.card-header", {}, h("h2", {}, title), aside), content);
}

/**
 * @param {View} text
 * @param {StatusTone} [tone]
 */
export function badge(text, tone = "idle") {
  return toned("span.badge", text, tone);
}

/**
 * A word behind a coloured dot.
 * @param {string} text
 * @param {StatusTone} tone
 */
export function status(text, tone) {
  return toned("span.status", text, tone);
}

/**
 * The worst fault of the brokers on which something depends, if they have one.
 * @param {number[]} brokers
 */
export function faultStatus(brokers) {
  const fault = faultAmong(brokers);
  return fault && status(fault.text, "bad");
}

/**
 * Every claim of health passes here, and looks good only while it is current and all was checked.
 * @param {string} selector
 * @param {View} text
 * @param {StatusTone} tone
 */
function toned(selector, text, tone) {
  if (tone !== "good") return h(selector, { class: tone }, text);
  const [age, unchecked] = [staleAge(), uncheckedText()];
  if (!health().faults || (!age && isSettling()))
    return h(selector, { class: "idle" }, "Not known");
  if (age) return h(selector, { class: "idle" }, text, ` ${age} ago`);
  if (unchecked) return h(selector, { class: "idle", title: unchecked }, text, ", partly checked");
  return h(selector, { class: tone }, text);
}

/**
 * @param {number} ratio
 * @param {StatusTone} [tone]
 */
export function meter(ratio, tone = "accent") {
  const width = `${Math.min(Math.max(ratio || 0, 0), 1) * 100}%`;
  return h("span.meter", { class: tone, "aria-hidden": "true" }, h("span", { width }));
}

/** @param {View} text */
export function muted(text = UNKNOWN) {
  return h("span.muted", {}, text);
}

/**
 * A lag, with a bar that compares it with the largest one of its table.
 * @param {LagJson} figure
 * @param {LagJson[]} rows
 */
export function lagFigure(figure, rows) {
  const { lag } = figure;
  const largest = Math.max(...rows.map((row) => Number(row.lag)));
  return h(
    "span.with-meter",
    {},
    noCommitMark(figure),
    Number(lag) > 0 ? count(lag) : muted(count(lag)),
    largest > 0 && meter(Number(lag) / largest, "idle"),
  );
}

/**
 * The records that are no part of a lag, since their partitions have no committed offset.
 * @param {LagJson} figure
 */
export function noCommitMark({ recordsWithoutCommit: records }) {
  const title =
    "The records of partitions in which the group has committed no offset. They are no part of the lag, " +
    "and a consumer with auto.offset.reset=latest skips them.";
  return records !== "0" && h("span.badge.warn", { title }, `${count(records)} without commit`);
}

/**
 * A link to a topic or group, cut to its column.
 * @param {"topics" | "groups"} section
 * @param {string} name
 * @param {string} [tab]
 */
export function nameLink(section, name, tab) {
  return h(
    "a.name.clipped",
    { href: link(tab ? [section, name, tab] : [section, name]), title: name },
    name || muted("(empty name)"),
  );
}

/**
 * @param {number} id
 * @param {StatusTone} [tone]
 * @param {string} [meaning]
 */
export function brokerChip(id, tone = "idle", meaning) {
  const title = meaning ? `Broker ${id}: ${meaning}` : `Broker ${id}`;
  return h(
    "a.badge.chip",
    { class: tone, href: link(["brokers", id]), title, "aria-label": title },
    id,
  );
}
