// All plots of this node.

import { h } from "../dom.js";
import { pageHeader } from "../widgets/figures.js";
import { historyPlots, rangeChoice } from "../widgets/history-plots.js";

/**
 * @param {LoginSessionJson} session
 * @returns {PageView}
 */
export function metricsPage({ nodeId }) {
  const note = [
    `Of ${nodeId === null ? "this node" : `node ${nodeId}`} alone. Prometheus finds all series at `,
    h("code", {}, "/metrics"),
    ".",
  ];
  return {
    trail: [{ label: "Metrics" }],
    content: [
      pageHeader("Metrics", { note, actions: rangeChoice() }),
      historyPlots(["throughput", "records"]),
      historyPlots(["produceLatency", "fetchLatency"]),
      historyPlots(["requests", "busy", "connections"]),
    ],
  };
}
