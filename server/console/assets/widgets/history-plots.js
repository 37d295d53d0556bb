// The plots of the cluster, a broker or a topic, from the history that each broker keeps.

import { parameter, queryText, setParameters } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { clockTime, plural } from "../format.js";
import { useLiveData } from "../live-data.js";
import { segmented } from "./controls.js";
import { missingBrokers, remark } from "./missing-brokers.js";
import { plot } from "./plot.js";
import { emptyState, errorState } from "./states.js";

const MINUTE_MS = 60_000;
const RANGES_MINUTES = [5, 15, 60];
const DEFAULT_RANGE_MINUTES = 60;
/** These last points are loaded again, since a broker may add its share late. */
const RELOADED_MS = 30_000;

/** @satisfies {Record<string, { title: string, unit: PlotDescription["unit"], series: Record<string, string>, highest?: string }>} */
const PLOTS = {
  throughput: {
    title: "Throughput",
    unit: "bytesPerSecond",
    series: { bytesIn: "In", bytesOut: "Out" },
  },
  records: { title: "Records", unit: "perSecond", series: { recordsIn: "Produced" } },
  produceLatency: {
    title: "Produce latency",
    unit: "milliseconds",
    series: { produceP50Ms: "Median", produceP99Ms: "p99" },
    highest: "slowest broker",
  },
  fetchLatency: {
    title: "Fetch latency, without waiting for records",
    unit: "milliseconds",
    series: { fetchP50Ms: "Median", fetchP99Ms: "p99" },
    highest: "slowest broker",
  },
  requests: {
    title: "Requests",
    unit: "perSecond",
    series: { produceRequests: "Produce", fetchRequests: "Fetch" },
  },
  busy: {
    title: "Load",
    unit: "ratio",
    series: { busy: "Busiest shard" },
    highest: "busiest broker",
  },
  connections: { title: "Connections", unit: "count", series: { connections: "Open" } },
};

/** @type {(keyof typeof PLOTS)[][]} */
export const ALL_PLOTS = [
  ["throughput", "records"],
  ["produceLatency", "fetchLatency"],
  ["requests", "busy", "connections"],
];

/**
 * @param {(keyof typeof PLOTS)[][]} rows
 * @param {{ topic?: string, broker?: string }} [subject] By default the whole cluster.
 */
export function historyPlots(rows, subject = {}) {
  const { data, error } = useLiveData({
    subject: `history${queryText(subject)}`,
    load: (signal, /** @type {MetricHistoryJson | undefined} */ previous) =>
      loadHistory(subject, previous, signal),
  });
  if (error && !data) return h("div.card", {}, errorState(error));
  if (data?.reportingBrokers === 0)
    return h("div.card", {}, emptyState("metrics", "No plots", missingBrokers(data)));
  const { times = [], series = {}, reportingBrokers = 0 } = data ?? {};
  const counts = series.brokers ?? [];
  // The newest point waits for a broker that is late, or the line would dip.
  const end = Number(counts.at(-1)) < Number(counts.at(-2)) ? -1 : undefined;
  const start = firstWithin(times, rangeMinutes());
  const shown = (/** @type {string} */ key) => series[key]?.slice(start, end) ?? [];
  const shownTimes = times.slice(start, end);
  const plotOf = (/** @type {keyof typeof PLOTS} */ name) => {
    const kind = PLOTS[name];
    return plot({
      title:
        "highest" in kind && reportingBrokers > 1 ? `${kind.title}, ${kind.highest}` : kind.title,
      unit: kind.unit,
      times: shownTimes,
      series: Object.entries(kind.series).map(([key, label]) => ({ label, values: shown(key) })),
    });
  };
  return [
    missingBrokers(data),
    incompletePoints(shownTimes, shown("brokers"), reportingBrokers),
    rows.map((names) => h("div.plots", { "aria-busy": String(!data) }, names.map(plotOf))),
  ];
}

export function rangeChoice() {
  return segmented(
    "Period",
    RANGES_MINUTES.map((minutes) => [String(minutes), `${minutes} min`]),
    String(rangeMinutes()),
    (minutes) => setParameters({ minutes }),
  );
}

function rangeMinutes() {
  return (
    RANGES_MINUTES.find((minutes) => String(minutes) === parameter("minutes")) ??
    DEFAULT_RANGE_MINUTES
  );
}

/**
 * A broker has its history only in memory, so one that was restarted lacks the points before that.
 * @param {number[]} times
 * @param {(number | null)[]} counts How many brokers have each point.
 * @param {number} brokers
 */
function incompletePoints(times, counts, brokers) {
  const lacking = counts.map((count) => brokers - (count ?? brokers));
  const last = lacking.findLastIndex((count) => count > 0);
  const most = Math.max(...lacking);
  // Brokers that start together may differ by their first point.
  return (
    last > 0 &&
    remark(
      `Until ${clockTime(times[last])} the plots lack the share of ${most > 1 ? "up to " : ""}${plural(most, "broker")}. ` +
        "A broker has no points from before its last start.",
    )
  );
}

/**
 * @param {QueryParameters} subject
 * @param {MetricHistoryJson | undefined} previous
 * @param {AbortSignal} signal
 */
async function loadHistory(subject, previous, signal) {
  const lastMs = previous?.times.at(-1);
  if (previous && lastMs) {
    const later = await get("history", { ...subject, since: lastMs - RELOADED_MS }, signal);
    // Otherwise the earlier points are the sums of other brokers.
    if (brokersOf(later) === brokersOf(previous)) return append(previous, later);
  }
  return get("history", subject, signal);
}

/** @param {MetricHistoryJson} history */
function brokersOf({ reportingBrokers, missing }) {
  return `${reportingBrokers} without ${missing.map(({ broker }) => broker)}`;
}

/**
 * @param {MetricHistoryJson} previous
 * @param {MetricHistoryJson} later Its points replace those of the same time.
 * @returns {MetricHistoryJson}
 */
function append(previous, later) {
  if (later.times.length === 0) return previous;
  const kept = previous.times.filter((ms) => ms < later.times[0]);
  const lastMs = kept.at(-1) ?? NaN;
  // No line may cross the time for which the brokers were down.
  const gap = later.times[0] - lastMs > 3 * later.intervalMs ? [lastMs + later.intervalMs] : [];
  const times = [...kept, ...gap, ...later.times];
  const start = firstWithin(times, Math.max(...RANGES_MINUTES));
  const series = Object.entries(later.series).map(([key, values]) => {
    const earlier = kept.map((_, index) => previous.series[key]?.[index] ?? null);
    return [key, [...earlier, ...gap.map(() => null), ...values].slice(start)];
  });
  return { ...later, times: times.slice(start), series: Object.fromEntries(series) };
}

/**
 * The index of the first time in the last `minutes`, by the brokers' clocks.
 * @param {number[]} times
 * @param {number} minutes
 */
function firstWithin(times, minutes) {
  const startMs = (times.at(-1) ?? 0) - minutes * MINUTE_MS;
  return Math.max(
    times.findIndex((ms) => ms >= startMs),
    0,
  );
}
