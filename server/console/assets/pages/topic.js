// One topic: its records, partitions, groups, traffic and settings.

import { link, parameter } from "../address.js";
import { h } from "../dom.js";
import { bytes, count, duration, sentence, UNKNOWN } from "../format.js";
import { faultAmong } from "../health.js";
import { useApi } from "../live-data.js";
import { recordBrowser } from "../records/browser.js";
import { countColumn } from "../widgets/columns.js";
import { configList } from "../widgets/config-list.js";
import { button, filterCheckbox, tabs } from "../widgets/controls.js";
import {
  badge,
  brokerChip,
  faultStatus,
  figureRow,
  muted,
  noCommitMark,
  pageHeader,
  status,
} from "../widgets/figures.js";
import { historyPlots, rangeChoice } from "../widgets/history-plots.js";
import { banner, emptyState, noProblemState, whenLoaded } from "../widgets/states.js";
import { listParameters, pagedList } from "../widgets/table.js";
import { groupList } from "./groups.js";
import {
  openAddPartitions,
  openChangeSetting,
  openDeleteTopic,
  openProduce,
} from "./topic-forms.js";
import { tieredPartitions } from "./topic-tiering.js";
import { topicHealth } from "./topics.js";

/**
 * @param {LoginSessionJson} session
 * @param {string} name
 * @param {string} tab
 * @returns {PageView}
 */
export function topicPage(session, name, tab) {
  const content = whenLoaded(useApi("topic", { topic: name }), (topic) => [
    pageHeader(name, {
      badges: [
        topicHealth(topic),
        topic.isInternal && badge("Internal"),
        topic.tiering && badge("Tiered"),
      ],
      actions: session.canWrite && topicActions(topic),
    }),
    topic.tiering?.error && banner("bad", sentence(topic.tiering.error)),
    topicFigures(topic),
    tabs(
      [
        { path: "records", label: "Records", content: () => records(session, topic) },
        {
          path: "partitions",
          label: "Partitions",
          count: count(topic.partitions),
          content: () => partitions(topic),
        },
        ...(topic.tiering
          ? [{ path: "tiering", label: "Tiered storage", content: () => tieredPartitions(name) }]
          : []),
        {
          path: "groups",
          label: "Groups",
          count: topic.groups ? count(topic.groups) : undefined,
          content: () => groupList(name),
        },
        { path: "traffic", label: "Traffic", content: () => traffic(name) },
        { path: "settings", label: "Settings", content: () => settings(session, topic) },
      ],
      tab || (session.canReadRecords && topic.can.read ? "records" : "partitions"),
      (path) => link(["topics", name, path]),
    ),
  ]);
  return { trail: [{ label: "Topics", href: link(["topics"]) }, { label: name }], content };
}

/** @param {TopicDetailJson} topic */
function topicActions(topic) {
  return [
    topic.can.delete && button("Delete", () => openDeleteTopic(topic), "danger"),
    topic.can.alter && button("Add partitions", () => openAddPartitions(topic)),
    topic.can.write && button("Produce a record", () => openProduce(topic), "primary"),
  ];
}

/** @param {TopicDetailJson} topic */
function topicFigures(topic) {
  const { minInsyncReplicas, cleanupPolicy, retentionMs, retentionBytes, tiering } = topic;
  const deletes = cleanupPolicy?.includes("delete");
  const limits = [
    Number(retentionMs) >= 0 && duration(Number(retentionMs)),
    Number(retentionBytes ?? -1) >= 0 && bytes(retentionBytes),
  ];
  const retention = deletes ? limits.filter(Boolean).join(" or ") || "Unlimited" : "Compacted";
  return figureRow([
    { label: "Records", value: count(topic.records), note: "end minus start offsets" },
    {
      label: tiering ? "Local size" : "Size",
      value: bytes(topic.sizeBytes),
      note: "of all replicas",
    },
    ...(tiering
      ? [{ label: "Remote size", value: bytes(tiering.remoteBytes), note: "in tiered storage" }]
      : []),
    {
      label: "Replication factor",
      value: topic.replicationFactor,
      note: minInsyncReplicas !== null && `at least ${minInsyncReplicas} in sync`,
    },
    {
      label: "Retention",
      value: cleanupPolicy === null ? UNKNOWN : retention,
      note: cleanupPolicy !== null && `policy: ${cleanupPolicy}`,
    },
    {
      label: "Lag",
      value: topic.groups ? count(topic.lag) : UNKNOWN,
      note: topic.groups === 0 ? "no group reads it" : ["of all groups ", noCommitMark(topic)],
    },
  ]);
}

/**
 * @param {LoginSessionJson} session
 * @param {TopicDetailJson} topic
 */
function records({ canReadRecords, recordsDisabledReason }, topic) {
  if (canReadRecords && topic.can.read) return recordBrowser(topic);
  const reason = canReadRecords
    ? "Your ACLs do not allow Read on this topic."
    : sentence(recordsDisabledReason ?? "This node shows no records");
  return h("div.card", {}, emptyState("lock", "You may not read these records", reason));
}

/** @param {TopicDetailJson} topic */
function partitions({ name, can }) {
  return pagedList(useApi("topic/partitions", { topic: name }, listParameters("problems")), {
    label: "partitions",
    keyOf: ({ partition }) => partition,
    defaultSort: "partition",
    filters: filterCheckbox("Only with problems", "problems"),
    empty: parameter("problems")
      ? noProblemState("No partition has a problem")
      : emptyState("check", "No partitions"),
    columns: [
      {
        title: "Partition",
        sort: "partition",
        cell: ({ partition }) =>
          can.read
            ? h(
                "a.name",
                {
                  href: link(["topics", name, "records"], { partition }),
                  title: "Show its records",
                },
                partition,
              )
            : partition,
      },
      { title: "Health", cell: partitionHealth },
      {
        title: "Leader",
        sort: "leader",
        cell: ({ leader }) =>
          leader === null ? muted("none") : brokerChip(leader, "accent", "leader"),
      },
      { title: "Replicas", kind: "wide", cell: replicaChips },
      { title: "Start offset", kind: "number", cell: ({ startOffset }) => startOffset ?? muted() },
      {
        title: "End offset",
        sort: "end",
        kind: "number",
        cell: ({ endOffset }) => endOffset ?? muted(),
      },
      countColumn("Records", "records"),
      {
        title: "Size",
        sort: "size",
        kind: "number",
        hint: "Of the largest replica",
        cell: ({ sizeBytes }) => bytes(sizeBytes),
      },
    ],
  });
}

/** @param {PartitionJson} partition */
function partitionHealth({ leader, replicas, isr }) {
  if (leader === null) return status("Offline", "bad");
  return (
    faultStatus(isr) ??
    status(
      `${isr.length} of ${replicas.length} in sync`,
      isr.length < replicas.length ? "warn" : "good",
    )
  );
}

/** @param {PartitionJson} partition */
function replicaChips({ replicas, isr, offlineReplicas }) {
  return h(
    "span.inline",
    {},
    replicas.map((id) => {
      if (offlineReplicas.includes(id)) return brokerChip(id, "bad", "offline");
      const fault = faultAmong([id]);
      if (fault) return brokerChip(id, "bad", fault.label.toLowerCase());
      return isr.includes(id)
        ? brokerChip(id, "idle", "in sync")
        : brokerChip(id, "warn", "out of sync");
    }),
  );
}

/** @param {string} topic */
function traffic(topic) {
  return [
    h(
      "div.section-header",
      {},
      h("a", { href: link(["traffic", "partitions"], { q: `${topic}-` }) }, "Traffic by partition"),
      rangeChoice(),
    ),
    historyPlots([["throughput", "records"]], { topic }),
  ];
}

/**
 * @param {LoginSessionJson} session
 * @param {TopicDetailJson} topic
 */
function settings({ canWrite }, topic) {
  const { name, can } = topic;
  const live = useApi("topic/configs", { topic: name }, listParameters("changed"));
  return configList(
    live,
    canWrite && can.alterConfigs ? (entry) => openChangeSetting(topic, entry) : undefined,
  );
}
