// The data that the page shows. A view asks for it while it is drawn; it is loaded, polled as long as
// views ask for it and the tab is visible, and dropped when none does.

import { queryText } from "./address.js";
import { ConsoleApiError, get } from "./api.js";
import { redraw } from "./dom.js";

export const POLL_INTERVAL_MS = 3000;
/** A request that takes long is repeated less often, so that open tabs add little to a busy node. */
const PAUSE_PER_REQUEST_TIME = 4;
/** Brokers log each denied request. */
const FORBIDDEN_INTERVAL_MS = 60_000;
const TIMER_INTERVAL_MS = 250;

/**
 * @template Data
 * @typedef {object} LiveData
 * @property {Data | undefined} data The last result. It stays during errors that may pass.
 * @property {ConsoleApiError | undefined} error
 * @property {boolean} isOutdated Whether `data` belongs to the previous variant.
 */

/**
 * @template Data
 * @typedef {object} LiveDataSource
 * @property {string} subject What the data is about. That of another subject is never shown.
 * @property {string} [variant] Order, page or filter. The last variant is shown until this one arrives.
 * @property {number} [intervalMs]
 * @property {(signal: AbortSignal, previous: Data | undefined) => Promise<Data>} load
 */

/** @template Data */
class LiveDataPoller {
  /** @type {Data | undefined} */
  data;
  /** @type {ConsoleApiError | undefined} */
  error;
  /** @type {AbortController | undefined} */
  request;
  isOutdated = false;
  isUsed = true;
  earliestPollMs = 0;
  loadedAtMs = 0;

  /** @param {LiveDataSource<Data>} source */
  constructor(source) {
    this.source = source;
  }

  async load() {
    this.request?.abort();
    const { signal } = (this.request = new AbortController());
    const beginMs = performance.now();
    try {
      const data = await this.source.load(signal, this.isOutdated ? undefined : this.data);
      if (signal.aborted) return;
      [this.data, this.error] = [data, undefined];
    } catch (error) {
      if (signal.aborted) return;
      this.error = ConsoleApiError.from(error);
      if (this.isOutdated || !this.error.isRetriable) this.data = undefined;
    }
    this.request = undefined;
    this.isOutdated = false;
    this.loadedAtMs = performance.now();
    this.earliestPollMs = this.loadedAtMs + PAUSE_PER_REQUEST_TIME * (this.loadedAtMs - beginMs);
    redraw();
  }

  isDue() {
    if (this.request) return false;
    const sinceMs = performance.now() - this.loadedAtMs;
    if (this.error?.isRetriable) return sinceMs >= POLL_INTERVAL_MS;
    if (this.error?.status === 403) return sinceMs >= FORBIDDEN_INTERVAL_MS;
    const intervalMs = this.source.intervalMs ?? POLL_INTERVAL_MS;
    return !isPollingPaused && sinceMs >= intervalMs && performance.now() >= this.earliestPollMs;
  }
}

/** @type {Map<string, LiveDataPoller<any>>} */
const pollers = new Map();

let isPollingPaused = false;

/**
 * @template Data
 * @param {LiveDataSource<Data>} source
 * @returns {LiveData<Data>}
 */
export function useLiveData(source) {
  const known = pollers.get(source.subject);
  const poller = known ?? new LiveDataPoller(source);
  const isChanged = poller.source.variant !== source.variant;
  pollers.set(source.subject, Object.assign(poller, { source, isUsed: true }));
  if (isChanged) Object.assign(poller, { isOutdated: true, error: undefined });
  if (isChanged || !known) void poller.load();
  return poller;
}

/**
 * The response to a GET request.
 * @template {keyof ApiGetResponses} Path
 * @param {Path} path
 * @param {QueryParameters} [subject] The parameters that name a topic, group or broker.
 * @param {QueryParameters} [variant] The other parameters.
 * @param {number} [intervalMs]
 * @returns {LiveData<ApiGetResponses[Path]>}
 */
export function useApi(path, subject = {}, variant = {}, intervalMs) {
  return useLiveData({
    subject: path + queryText(subject),
    variant: queryText(variant),
    intervalMs,
    load: (signal) => get(path, { ...variant, ...subject }, signal),
  });
}

/** Drops the data that no view has asked for since the last call. */
export function dropUnusedData() {
  for (const [subject, poller] of pollers) {
    if (!poller.isUsed) {
      poller.request?.abort();
      pollers.delete(subject);
    }
    poller.isUsed = false;
  }
}

/** @param {string} subject What is loaded again now. */
export function reload(subject) {
  void pollers.get(subject)?.load();
}

/** Loads everything again now. */
export function reloadAll() {
  for (const poller of pollers.values()) void poller.load();
}

export function togglePause() {
  isPollingPaused = !isPollingPaused;
}

/** Whether the user has stopped the polling. */
export function isPaused() {
  return isPollingPaused;
}

/** Whether a request is failing for lack of a response. */
export function isDisconnected() {
  return [...pollers.values()].some((poller) => poller.error?.status === 0);
}

export function startPolling() {
  setInterval(() => {
    if (document.hidden) return;
    for (const poller of pollers.values()) if (poller.isDue()) void poller.load();
  }, TIMER_INTERVAL_MS);
}
