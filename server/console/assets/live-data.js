// The data that the page shows. A view asks for it while it is drawn; it is loaded, polled as long as
// views ask for it and the tab is visible, and dropped when none does. Its age counts from the start
// of its request.

import { queryText } from "./address.js";
import { ConsoleApiError, get } from "./api.js";
import { redraw } from "./dom.js";

export const POLL_INTERVAL_MS = 2000;
/** A request that keeps taking long is repeated less often, so that open tabs add little to a busy node. */
const PAUSE_PER_REQUEST_TIME = 4;
/** Brokers log each denied request. */
const FORBIDDEN_INTERVAL_MS = 60_000;
const TIMER_INTERVAL_MS = 100;

/**
 * @template Data
 * @typedef {object} LiveData
 * @property {Data | undefined} data The last result. It stays during errors that may pass.
 * @property {ConsoleApiError | undefined} error
 * @property {number} ageMs
 * @property {boolean} isOutdated Whether `data` belongs to the previous variant.
 */

/**
 * @template Data
 * @typedef {object} LiveDataSource
 * @property {string} subject What the data is about. That of another subject is never shown.
 * @property {string} [variant] Order, page or filter. The last variant is shown until this one arrives.
 * @property {number} [intervalMs] Data with a longer interval than the usual one does not age.
 * @property {boolean} [isUrgent] It is polled at its interval also during a pause, and however long it takes.
 * @property {(signal: AbortSignal, previous: Data | undefined) => Promise<Data>} load
 */

/** A point in time. The monotonic clock stops while the computer sleeps, and the other can be set back. */
class Moment {
  #monotonicMs = performance.now();
  #wallMs = Date.now();

  get ageMs() {
    return Math.max(performance.now() - this.#monotonicMs, Date.now() - this.#wallMs);
  }
}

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
  requestedAt = new Moment();
  dataRequestedAt = new Moment();
  /** Of the last two requests. */
  durationsMs = [0, 0];

  /** @param {LiveDataSource<Data>} source */
  constructor(source) {
    this.source = source;
  }

  async load() {
    this.request?.abort();
    const { signal } = (this.request = new AbortController());
    const requestedAt = (this.requestedAt = new Moment());
    try {
      const data = await this.source.load(signal, this.isOutdated ? undefined : this.data);
      if (signal.aborted) return;
      [this.data, this.error, this.dataRequestedAt] = [data, undefined, requestedAt];
    } catch (error) {
      if (signal.aborted) return;
      this.error = ConsoleApiError.from(error);
      if (this.isOutdated || !this.error.isRetriable) this.data = undefined;
    }
    this.request = undefined;
    this.isOutdated = false;
    this.durationsMs = [this.durationsMs[1], requestedAt.ageMs];
    redraw();
  }

  isDue() {
    if (this.request) return false;
    const sinceMs = this.requestedAt.ageMs;
    const { intervalMs = POLL_INTERVAL_MS, isUrgent } = this.source;
    if (this.error?.status === 403) return sinceMs >= FORBIDDEN_INTERVAL_MS;
    if (isUrgent) return sinceMs >= intervalMs;
    if (this.error?.isRetriable) return sinceMs >= POLL_INTERVAL_MS;
    const pausedMs = (1 + PAUSE_PER_REQUEST_TIME) * Math.min(...this.durationsMs);
    return !isPollingPaused && sinceMs >= Math.max(intervalMs, pausedMs);
  }

  get ageMs() {
    const ages = (this.source.intervalMs ?? POLL_INTERVAL_MS) <= POLL_INTERVAL_MS;
    return ages && this.data !== undefined ? this.dataRequestedAt.ageMs : 0;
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

/** Loads the data that ages again now, unless the user has stopped the polling. */
export function renewPolledData() {
  for (const poller of pollers.values())
    if (!isPollingPaused && !poller.source.isUrgent && poller.source.intervalMs === undefined)
      void poller.load();
}

/** Takes everything off the screen until it is loaded again. */
export function dropAllData() {
  for (const poller of pollers.values()) poller.request?.abort();
  pollers.clear();
  redraw();
}

/** The age of the oldest data on the page. */
export function dataAgeMs() {
  return Math.max(0, ...[...pollers.values()].map((poller) => poller.ageMs));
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

/** @param {() => void} onTick Called several times a second, and when the tab is shown. */
export function startPolling(onTick) {
  const tick = () => {
    onTick();
    if (document.hidden) return;
    for (const poller of pollers.values()) if (poller.isDue()) void poller.load();
  };
  setInterval(tick, TIMER_INTERVAL_MS);
  document.addEventListener("visibilitychange", tick);
}
