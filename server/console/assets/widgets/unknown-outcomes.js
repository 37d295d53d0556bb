// The changes that have got no response. Each is looked up until the cluster shows it, and stays above
// every page until the user dismisses it. No lookup can prove that it will never be applied.

import { ConsoleApiError, get } from "../api.js";
import { h } from "../dom.js";
import { sentence } from "../format.js";
import { useLiveData } from "../live-data.js";
import { button } from "./controls.js";
import { banner } from "./states.js";

const LOOKUP_INTERVAL_MS = 2500;

/** @typedef {(signal: AbortSignal) => Promise<string | false>} ChangeLookup Says what shows that it was applied. */
/** @typedef {{ number: number, title: string, cause: string, lookUp: ChangeLookup, found?: string }} UnknownOutcome */

/** @type {UnknownOutcome[]} */
let outcomes = [];
let addedCount = 0;

/**
 * @param {string} title That of the change's form.
 * @param {string} cause
 * @param {ChangeLookup} lookUp
 */
export function addUnknownOutcome(title, cause, lookUp) {
  outcomes.push({ number: ++addedCount, title, cause, lookUp });
  scrollTo(0, 0);
}

export function forgetUnknownOutcomes() {
  outcomes = [];
}

export function unknownOutcomes() {
  return outcomes.map((outcome) => {
    const { title, cause, found } = outcome;
    const dismiss = () => (outcomes = outcomes.filter((it) => it !== outcome));
    const text = found
      ? `${title}: the cluster now shows the change. ${found}`
      : `${title}: the outcome is unknown. ${sentence(cause)} ${lookupState(outcome)}`;
    return banner(
      found ? "accent" : "warn",
      h("div.outcome", {}, h("span", {}, text), button("Dismiss", dismiss)),
    );
  });
}

/**
 * The result of a request, or nothing if what it names does not exist.
 * @template Data
 * @param {Promise<Data>} request
 */
export async function unlessMissing(request) {
  try {
    return await request;
  } catch (error) {
    if (ConsoleApiError.from(error).code === "not_found") return undefined;
    throw error;
  }
}

/**
 * The topic that a form has shown. Another one of that name proves nothing about the change.
 * @param {string} topic
 * @param {string | null} id
 * @param {AbortSignal} signal
 */
export async function sameTopic(topic, id, signal) {
  const found = await get("topic", { topic }, signal);
  if (found.id !== id) throw new Error(`The topic ${topic} was deleted and created again`);
  return found;
}

/** @param {UnknownOutcome} outcome */
function lookupState(outcome) {
  const { data, error } = useLiveData({
    subject: `outcome ${outcome.number}`,
    intervalMs: LOOKUP_INTERVAL_MS,
    isUrgent: true,
    load: async (signal) => (outcome.found = (await outcome.lookUp(signal)) || ""),
  });
  if (error) return `It cannot be looked up now. ${sentence(error.message)}`;
  return data === undefined
    ? "It is being looked up."
    : "The cluster does not show the change so far, but may still apply it.";
}
