// The address after `#`, as in `#/topics/orders/records?q=refund`. It has all that selects what a
// page shows, so that a link shows the same to a colleague.

import { redraw } from "./dom.js";

/** The decoded segments of the path. */
export function pathSegments() {
  return pathText().split("/").slice(1).map(decodeSegment);
}

/** The path as it is written. */
export function pathText() {
  return location.hash.slice(1).split("?")[0];
}

/**
 * The value of a parameter, or the empty string.
 * @param {string} name
 */
export function parameter(name) {
  return parameters().get(name) ?? "";
}

/**
 * The link to a page.
 * @param {(string | number)[]} segments
 * @param {QueryParameters} [query]
 */
export function link(segments, query = {}) {
  return `#/${segments.map(encodeURIComponent).join("/")}${queryText(query)}`;
}

/**
 * The link to this page with other parameters. Empty ones are removed.
 * @param {QueryParameters} changes
 */
export function linkWith(changes) {
  return `#${pathText() || "/"}${queryText({ ...Object.fromEntries(parameters()), ...changes })}`;
}

/**
 * Changes parameters without an entry in the browser's history.
 * @param {QueryParameters} changes
 */
export function setParameters(changes) {
  history.replaceState(null, "", linkWith(changes));
  redraw();
}

/**
 * `?name=value&…` without the empty parameters, or nothing.
 * @param {QueryParameters} query
 */
export function queryText(query) {
  const text = new URLSearchParams(presentParameters(query)).toString();
  return text && `?${text}`;
}

/**
 * The parameters that are not empty, as strings.
 * @param {QueryParameters} query
 */
export function presentParameters(query) {
  const entries = Object.entries(query).map(([name, value]) => [name, String(value ?? "")]);
  return /** @type {Record<string, string>} */ (
    Object.fromEntries(entries.filter(([, value]) => value))
  );
}

function parameters() {
  const start = location.hash.indexOf("?");
  return new URLSearchParams(start < 0 ? "" : location.hash.slice(start));
}

/** @param {string} segment */
function decodeSegment(segment) {
  try {
    return decodeURIComponent(segment);
  } catch {
    // A name that was typed with a bare `%`.
    return segment;
  }
}
