// The list of groups, of the cluster or of one topic.

import { link, parameter } from "../address.js";
import { h } from "../dom.js";
import { count, plural } from "../format.js";
import { useApi } from "../live-data.js";
import { countColumn, lagColumn, nameColumn } from "../widgets/columns.js";
import { filterSelect } from "../widgets/controls.js";
import { badge, brokerChip, faultStatus, muted, pageHeader, status } from "../widgets/figures.js";
import { missingProgress, PROGRESS_COLUMNS } from "../widgets/group-progress.js";
import { emptyState } from "../widgets/states.js";
import { listParameters, pagedList } from "../widgets/table.js";

const TOPICS_SHOWN = 1;

/** @type {Map<string, [label: string, tone: import("../widgets/figures.js").StatusTone]>} */
const STATES = new Map([
  ["Stable", ["Stable", "good"]],
  ["PreparingRebalance", ["Preparing rebalance", "warn"]],
  ["CompletingRebalance", ["Completing rebalance", "warn"]],
  ["Assigning", ["Assigning", "warn"]],
  ["Reconciling", ["Reconciling", "warn"]],
  ["NotReady", ["Not ready", "warn"]],
  ["Empty", ["Empty", "idle"]],
]);

const TYPES = new Map([
  ["classic", "Classic"],
  ["consumer", "Consumer"],
  ["share", "Share"],
  ["streams", "Streams"],
]);

/** @returns {PageView} */
export function groupsPage() {
  return { trail: [{ label: "Groups" }], content: [pageHeader("Groups"), groupList()] };
}

/** @param {string} [topic] Only its groups, with their lag in it. */
export function groupList(topic) {
  const live = useApi("groups", { topic }, listParameters("state", "type"));
  /** @type {[string, string][]} */
  const states = [...STATES].map(([state, [label]]) => [state, label]);
  return pagedList(live, {
    label: "groups",
    keyOf: ({ name }) => name,
    defaultSort: "name",
    filters: [
      filterSelect("Type", "type", [["", "All types"], ...TYPES]),
      filterSelect("State", "state", [["", "All states"], ...states]),
    ],
    note: missingProgress(live.data),
    empty: parameter("state")
      ? emptyState("group", "No group is in this state")
      : parameter("type")
        ? emptyState("group", "No group has this type")
        : noGroups(),
    columns: [
      nameColumn("Group", "groups"),
      { title: "Type", sort: "type", cell: ({ type }) => TYPES.get(type) ?? muted() },
      { title: "State", sort: "state", cell: groupState },
      { title: "Topics", sort: "topics", cell: groupTopics },
      { title: "Coordinator", kind: "number", cell: ({ coordinator }) => brokerChip(coordinator) },
      countColumn("Members", "members"),
      lagColumn(live.data?.items, topic ? "Lag in this topic" : "Lag"),
      ...Object.values(PROGRESS_COLUMNS),
    ],
  });
}

/** @param {GroupJson} group */
export function groupState({ state, offline, underMinIsr, brokers }) {
  const [label, tone] = STATES.get(state) ?? [state, "idle"];
  if (tone !== "good") return status(label, tone);
  if (offline > 0) return status(`${plural(offline, "partition")} offline`, "bad");
  if (underMinIsr > 0) return status(`${plural(underMinIsr, "partition")} below min. ISR`, "bad");
  return faultStatus(brokers) ?? status(label, tone);
}

export function noGroups() {
  return emptyState(
    "group",
    "No groups",
    "A group appears when a consumer joins it or commits an offset, if you may describe it.",
  );
}

/** @param {GroupJson} group */
function groupTopics({ topics, topicCount }) {
  if (topicCount === 0) return muted();
  const links = topics
    .slice(0, TOPICS_SHOWN)
    .map((topic) =>
      h("a.badge.idle.clipped", { href: link(["topics", topic]), title: topic }, topic),
    );
  return h(
    "span.inline",
    {},
    links,
    topicCount > TOPICS_SHOWN && badge(`+${count(topicCount - TOPICS_SHOWN)}`),
  );
}
