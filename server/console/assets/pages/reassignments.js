// The partitions whose replicas are moving, with their progress.

import { queryText } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { bytes, bytesPerSecond, count, duration, percent, UNKNOWN } from "../format.js";
import { useLiveData } from "../live-data.js";
import { partitionColumns, partitionKey } from "../widgets/columns.js";
import { brokerChip, figureRow, meter, muted, pageHeader } from "../widgets/figures.js";
import { icon } from "../widgets/icons.js";
import { command, emptyState } from "../widgets/states.js";
import { listParameters, pagedList } from "../widgets/table.js";

const RATE_POINTS_MAX = 10;

/** @typedef {ApiGetResponses["reassignments"] & { points: { timeMs: number, leftBytes: number }[] }} ReassignmentsWithHistory */

/** @returns {PageView} */
export function reassignmentsPage() {
  const query = listParameters();
  const live = useLiveData({
    subject: "reassignments",
    variant: queryText(query),
    load: async (signal, /** @type {ReassignmentsWithHistory | undefined} */ previous) => {
      const page = await get("reassignments", query, signal);
      // The bytes that are left do not jump when a finished partition leaves the list.
      const point = {
        timeMs: performance.now(),
        leftBytes: Math.max(Number(page.sizeBytes) - Number(page.copiedBytes), 0),
      };
      const earlier =
        previous?.points.filter(({ leftBytes }) => leftBytes >= point.leftBytes) ?? [];
      return { ...page, points: [...earlier, point].slice(-RATE_POINTS_MAX) };
    },
  });
  const list = pagedList(live, {
    label: "reassignments",
    keyOf: partitionKey,
    defaultSort: "partition",
    empty: emptyState(
      "move",
      "No replica is moving",
      "This command plans and starts moves, for example to drain a broker:",
      command("chiplog reassign-partitions --help"),
    ),
    columns: [
      ...partitionColumns("partitions"),
      { title: "Replicas", cell: replicaChange },
      {
        title: "Copied",
        sort: "size",
        kind: "number",
        cell: (row) => [bytes(row.copiedBytes), muted(` of ${bytes(row.sizeBytes)}`)],
      },
      {
        title: "Progress",
        sort: "progress",
        kind: "number",
        cell: ({ progress }) =>
          progress === null
            ? muted()
            : h("span.with-meter.long", {}, percent(progress), meter(progress)),
      },
    ],
  });
  return {
    trail: [{ label: "Reassignments" }],
    content: [
      pageHeader("Reassignments"),
      live.data && live.data.total > 0 && totals(live.data),
      list,
    ],
  };
}

/** @param {ReassignmentsWithHistory} page */
function totals({ total, sizeBytes, copiedBytes, points }) {
  const [first, last] = [points[0], points[points.length - 1]];
  const bytesPerMs = (first.leftBytes - last.leftBytes) / (last.timeMs - first.timeMs);
  const isMoving = bytesPerMs > 0;
  return figureRow([
    { label: "Partitions moving", value: count(total) },
    {
      label: "Copied",
      value: [bytes(copiedBytes), muted(` of ${bytes(sizeBytes)}`)],
      note: meter(Number(copiedBytes) / Number(sizeBytes)),
    },
    {
      label: "Rate",
      value: isMoving ? bytesPerSecond(bytesPerMs * 1000) : UNKNOWN,
      note: "beyond what is produced",
    },
    {
      label: "Time left",
      value: isMoving ? duration(Math.ceil(last.leftBytes / bytesPerMs / 1000) * 1000) : UNKNOWN,
      note: "at this rate",
    },
  ]);
}

/** @param {ReassignmentJson} row */
function replicaChange({ replicas, adding, removing }) {
  const before = replicas.filter((id) => !adding.includes(id));
  const after = replicas.filter((id) => !removing.includes(id));
  return h(
    "span.inline",
    {},
    before.map((id) =>
      removing.includes(id) ? brokerChip(id, "warn", "is removed") : brokerChip(id),
    ),
    icon("right"),
    after.map((id) =>
      adding.includes(id) ? brokerChip(id, "accent", "is added") : brokerChip(id),
    ),
  );
}
