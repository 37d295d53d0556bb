// The KRaft quorum, below the list of brokers.

import { count, duration } from "../format.js";
import { health } from "../health.js";
import { useApi } from "../live-data.js";
import { badge, card, faultStatus, muted, status } from "../widgets/figures.js";
import { emptyState, whenLoaded } from "../widgets/states.js";
import { table } from "../widgets/table.js";

const TITLE = "Metadata quorum";
/** As in the alert ChiplogKraftVoterBehind. */
const BEHIND_MS = 5000;
/** As in the node's check of health, which leaves out fenced brokers. */
const FETCH_SILENCE_MS = 2000;

/** @returns {View} Nothing in a cluster without a quorum. */
export function quorumCard() {
  const live = useApi("quorum");
  if (health().faults?.lost?.source === "quorum")
    return card(
      TITLE,
      null,
      emptyState(
        "warning",
        "The quorum is lost",
        "No leader with a majority responds to this node.",
      ),
    );
  if (!live.data?.quorum && !live.data?.unavailableReason) return null;
  return whenLoaded(live, ({ quorum, unavailableReason }) =>
    quorum
      ? card(TITLE, muted(summary(quorum)), replicaTable(quorum))
      : card(TITLE, null, emptyState("warning", "The quorum is not known", unavailableReason)),
  );
}

/** @param {QuorumJson} quorum */
function summary({ leaderId, epoch, highWatermark }) {
  return `Leader ${leaderId} · epoch ${count(epoch)} · high watermark ${count(highWatermark)}`;
}

/** @param {QuorumJson} quorum */
function replicaTable({ leaderId, voters, observers }) {
  const rows = [
    ...voters.map((row) => ({ ...row, role: row.id === leaderId ? "Leader" : "Voter" })),
    ...observers.map((row) => ({ ...row, role: "Observer" })),
  ];
  return table(rows, {
    label: "voters and observers",
    // A node whose disk was replaced is listed twice.
    keyOf: (row) => rows.indexOf(row),
    columns: [
      { title: "Node", cell: ({ id }) => `Node ${id}` },
      { title: "Role", cell: ({ role }) => badge(role, role === "Leader" ? "accent" : "idle") },
      { title: "Health", cell: replicaHealth },
      { title: "Log end", kind: "number", cell: ({ logEndOffset }) => count(logEndOffset) },
      { title: "Lag", hint: "In records", kind: "number", cell: ({ lag }) => count(lag) },
      {
        title: "Last fetch",
        kind: "number",
        cell: ({ sinceFetchMs }) =>
          sinceFetchMs === null ? muted() : `${duration(sinceFetchMs)} ago`,
      },
    ],
  });
}

/** @param {QuorumReplicaJson} replica */
function replicaHealth({ id, sinceFetchMs, sinceCaughtUpMs }) {
  const { silentVoters = [], silentObservers = [], fullVoters = [] } = health().faults ?? {};
  const isSilent = [...silentVoters, ...silentObservers].includes(id);
  if (isSilent || sinceFetchMs === null || sinceFetchMs > FETCH_SILENCE_MS)
    return status("Not fetching", "bad");
  if (fullVoters.includes(id)) return status("Disk full", "bad");
  return sinceCaughtUpMs === null || sinceCaughtUpMs > BEHIND_MS
    ? status("Behind", "warn")
    : (faultStatus([id]) ?? status("Caught up", "good"));
}
