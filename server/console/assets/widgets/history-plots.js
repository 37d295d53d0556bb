// The plots of this node's rates and latencies, from the history that it keeps.

import { parameter, setParameters } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { useLiveData } from "../live-data.js";
import { segmented } from "./controls.js";
import { plot } from "./plot.js";
import { errorState } from "./states.js";

const MINUTE_MS = 60_000;
const RANGES_MINUTES = [5, 15, 60];
const DEFAULT_RANGE_MINUTES = 15;

/** @satisfies {Record<string, { title: string, unit: PlotDescription["unit"], series: Record<string, string> }>} */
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
  },
  fetchLatency: {
    title: "Fetch latency, without waiting for records",
    unit: "milliseconds",
    series: { fetchP50Ms: "Median", fetchP99Ms: "p99" },
  },
  requests: {
    title: "Requests",
    unit: "perSecond",
    series: { produceRequests: "Produce", fetchRequests: "Fetch" },
  },
  busy: { title: "Load", unit: "ratio", series: { busy: "Busiest shard" } },
  connections: { title: "Connections", unit: "count", series: { connections: "Open" } },
};

/**
 * @param {(keyof typeof PLOTS)[]} names
 * @param {string} [topic] Only this topic's share.
 */
export function historyPlots(names, topic) {
  const { data, error } = useLiveData({
    subject: `history of ${topic ?? ""}`,
    load: async (signal, /** @type {MetricHistoryJson | undefined} */ previous) =>
      append(previous, await get("history", { topic, since: previous?.times.at(-1) }, signal)),
  });
  if (error && !data) return h("div.card", {}, errorState(error));
  const { times = [], series = {} } = data ?? {};
  const start = firstWithin(times, rangeMinutes());
  return h(
    "div.plots",
    { "aria-busy": String(!data) },
    names.map((name) =>
      plot({
        ...PLOTS[name],
        times: times.slice(start),
        series: Object.entries(PLOTS[name].series).map(([key, label]) => ({
          label,
          values: series[key]?.slice(start) ?? [],
        })),
      }),
    ),
  );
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
 * @param {MetricHistoryJson | undefined} previous
 * @param {MetricHistoryJson} later
 * @returns {MetricHistoryJson}
 */
function append(previous, later) {
  if (!previous) return later;
  const lastMs = previous.times.at(-1) ?? NaN;
  // No line may cross the time for which the node was down.
  const gap = later.times[0] - lastMs > 3 * later.intervalMs ? [lastMs + later.intervalMs] : [];
  const times = [...previous.times, ...gap, ...later.times];
  const start = firstWithin(times, Math.max(...RANGES_MINUTES));
  const series = Object.entries(later.series).map(([key, values]) => [
    key,
    [...(previous.series[key] ?? []), ...gap.map(() => null), ...values].slice(start),
  ]);
  return {
    intervalMs: later.intervalMs,
    times: times.slice(start),
    series: Object.fromEntries(series),
  };
}

/**
 * The index of the first time in the last `minutes`, by the node's clock.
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
