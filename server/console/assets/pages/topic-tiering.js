// The partitions of a tiered topic: what is in the store, what is not, and why.

import { h } from "../dom.js";
import { bytes, count, duration } from "../format.js";
import { useApi } from "../live-data.js";
import { faultStatus, muted, status } from "../widgets/figures.js";
import { emptyState } from "../widgets/states.js";
import { listParameters, pagedList } from "../widgets/table.js";

/** @type {Record<string, import("../widgets/figures.js").StatusTone>} */
const TONES_OF_WAITS = { error: "bad", metadata: "warn", transaction: "warn", replication: "warn" };

/** @param {string} topic */
export function tieredPartitions(topic) {
  return pagedList(useApi("topic/tiering", { topic }, listParameters()), {
    label: "partitions",
    keyOf: ({ partition }) => partition,
    defaultSort: "partition",
    empty: emptyState("check", "No partitions"),
    columns: [
      { title: "Partition", sort: "partition", cell: ({ partition }) => partition },
      { title: "Copying", kind: "wide", cell: copyStatus },
      { title: "Start", kind: "number", cell: (row) => row.startOffset ?? muted() },
      {
        title: "Local start",
        kind: "number",
        hint: "Earlier offsets are only in the store",
        cell: (row) => row.localStartOffset ?? muted(),
      },
      { title: "Last tiered", kind: "number", cell: (row) => row.lastTieredOffset ?? muted() },
      { title: "End", kind: "number", cell: (row) => row.endOffset ?? muted() },
      {
        title: "Remote size",
        sort: "remoteSize",
        kind: "number",
        cell: (row) => bytes(row.remoteBytes),
      },
      {
        title: "Not copied",
        sort: "uncopied",
        kind: "number",
        hint: "With the active segment",
        cell: (row) => bytes(row.uncopied?.bytes),
      },
      {
        title: "Waiting",
        kind: "number",
        hint: "Closed segments that are not copied",
        cell: (row) => count(row.uncopied?.closedSegments),
      },
      {
        title: "Oldest",
        kind: "number",
        hint: "The age of the oldest waiting segment",
        cell: ({ uncopied }) =>
          uncopied?.ageMs ? duration(Math.ceil(uncopied.ageMs / 1000) * 1000) : muted(),
      },
    ],
  });
}

/** @param {TieredPartitionJson} partition */
function copyStatus({ leader, uncopied }) {
  if (leader === null) return status("no leader", "bad");
  if (!uncopied) return muted(`known to broker ${leader}`);
  const { reason, reasonText, error } = uncopied;
  const mark = reason
    ? status(reasonText ?? reason, TONES_OF_WAITS[reason] ?? "idle")
    : error
      ? status("the store fails", "bad")
      : (faultStatus([leader]) ?? status("up to date", "good"));
  return h("span", { title: error ?? undefined }, mark);
}
