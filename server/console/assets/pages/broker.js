// One broker: its log directories, what its stop would cost, its plots and its settings.

import { link } from "../address.js";
import { h } from "../dom.js";
import { bytes, count, sentence } from "../format.js";
import { faultAmong, health } from "../health.js";
import { useApi } from "../live-data.js";
import { partitionColumns, partitionKey } from "../widgets/columns.js";
import { configList } from "../widgets/config-list.js";
import { tabs } from "../widgets/controls.js";
import { badge, card, figureRow, muted, pageHeader, status } from "../widgets/figures.js";
import { ALL_PLOTS, historyPlots, rangeChoice } from "../widgets/history-plots.js";
import { banner, emptyState, noProblemState, whenLoaded } from "../widgets/states.js";
import { listParameters, table } from "../widgets/table.js";
import { brokerAddress, brokerHealth, brokerRoles, diskUse, stopVerdict } from "./brokers.js";

/**
 * @param {string} id
 * @param {string} tab
 * @returns {PageView}
 */
export function brokerPage(id, tab) {
  const content = whenLoaded(useApi("broker", { id }), (broker) => [
    pageHeader(`Broker ${id}`, {
      badges: [brokerHealth(broker), brokerRoles(broker)],
      note: [
        h("code", {}, brokerAddress(broker)),
        broker.rack !== null && ` · rack ${broker.rack}`,
      ],
    }),
    figureRow([
      { label: "Leaders", value: count(broker.leaders) },
      { label: "Replicas", value: count(broker.replicas) },
      {
        label: "Out of sync",
        value: count(broker.outOfSync),
        tone: broker.outOfSync > 0 && "warn",
      },
      { label: "Size", value: bytes(broker.sizeBytes) },
    ]),
    tabs(
      [
        {
          path: "health",
          label: "Health",
          content: () => [logDirectories(broker), broker.isUp && stopRisks(broker)],
        },
        {
          path: "settings",
          label: "Settings",
          content: () => configList(useApi("broker/configs", { id }, listParameters("changed"))),
        },
        { path: "traffic", label: "Traffic", content: () => traffic(id) },
      ],
      tab,
      (path) => link(["brokers", id, path]),
    ),
  ]);
  return {
    trail: [{ label: "Brokers", href: link(["brokers"]) }, { label: `Broker ${id}` }],
    content,
  };
}

/** @param {string} broker */
function traffic(broker) {
  const shards = link(["traffic", "shards"], { q: `Broker ${broker},` });
  return [
    h("div.section-header", {}, h("a", { href: shards }, "Traffic by shard"), rangeChoice()),
    historyPlots(ALL_PLOTS, { broker }),
  ];
}

/** @param {BrokerDetailJson} broker */
function logDirectories({ id, logDirs, isUp }) {
  const fault = faultAmong([id]);
  const isSeen = fault?.list !== "silent" && fault?.list !== "down";
  const reason = isUp
    ? "The broker did not respond, or you lack the right to Describe the cluster."
    : "The broker is down.";
  return card(
    "Log directories",
    null,
    logDirs.length === 0 || !isSeen
      ? emptyState("broker", "Not known", reason)
      : table(logDirs, {
          label: "log directories",
          keyOf: ({ path }) => path,
          columns: [
            { title: "Path", kind: "wide", cell: ({ path }) => h("code", {}, path) },
            {
              title: "State",
              cell: ({ error, totalBytes, usableBytes, isFull }) => {
                const hangs = totalBytes !== null && usableBytes === null;
                const fault = error ?? (hangs ? "Hangs" : isFull ? "Full" : null);
                return fault === null ? status("Online", "good") : status(fault, "bad");
              },
            },
            { title: "Logs", kind: "number", cell: ({ sizeBytes }) => bytes(sizeBytes) },
            { title: "Free", kind: "number", cell: ({ usableBytes }) => bytes(usableBytes) },
            { title: "Capacity", kind: "number", cell: ({ totalBytes }) => bytes(totalBytes) },
            { title: "Disk used", kind: "number", cell: (directory) => diskUse([directory]) },
          ],
        }),
  );
}

/** @param {BrokerDetailJson} broker */
function stopRisks(broker) {
  const { stopRisks: risks, stopRisksTotal } = broker;
  const { label, tone } = stopVerdict(broker);
  return card(
    "If this broker stops",
    badge(label, tone),
    health().faults?.neededVoters.includes(broker.id) &&
      banner("warn", "The metadata quorum would lose its majority."),
    risks.length === 0
      ? noProblemState(
          "No partition depends on it",
          "Each one keeps a leader and enough replicas in sync.",
        )
      : table(risks, {
          label: "partitions at risk",
          keyOf: partitionKey,
          columns: [
            ...partitionColumns("partitions"),
            { title: "Reason", cell: ({ reason }) => sentence(reason) },
            {
              title: "Prevents a safe stop",
              cell: ({ blocks }) => (blocks ? status("Yes", "warn") : muted("No")),
            },
          ],
        }),
    stopRisksTotal > risks.length &&
      h("footer.pager.muted", {}, `The first ${risks.length} of ${count(stopRisksTotal)}`),
  );
}
