// All plots of the cluster.

import { h } from "../dom.js";
import { pageHeader } from "../widgets/figures.js";
import { ALL_PLOTS, historyPlots, rangeChoice } from "../widgets/history-plots.js";

/** @returns {PageView} */
export function metricsPage() {
  const note = [
    "Of the whole cluster. Prometheus finds all series of each node at ",
    h("code", {}, "/metrics"),
    ".",
  ];
  return {
    trail: [{ label: "Metrics" }],
    content: [pageHeader("Metrics", { note, actions: rangeChoice() }), historyPlots(ALL_PLOTS)],
  };
}
