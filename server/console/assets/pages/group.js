// One group: its lag over time and by topic, its offsets and its members.

import { link, parameter } from "../address.js";
import { get } from "../api.js";
import { h } from "../dom.js";
import { compact, count, duration, ranges, UNKNOWN } from "../format.js";
import { useApi, useLiveData } from "../live-data.js";
import { countColumn, lagColumn, partitionColumns, partitionKey } from "../widgets/columns.js";
import { button, filterSelect, tabs } from "../widgets/controls.js";
import { card, figureRow, muted, nameLink, noCommitMark, pageHeader } from "../widgets/figures.js";
import { missingProgress, PROGRESS_COLUMNS, progressFigures } from "../widgets/group-progress.js";
import { plot } from "../widgets/plot.js";
import { emptyState, whenLoaded } from "../widgets/states.js";
import { listParameters, pagedList, table } from "../widgets/table.js";
import { offsetTitle, openDeleteGroup, openResetOffsets } from "./group-forms.js";
import { groupState } from "./groups.js";

const LAG_POINTS_MAX = 600;
/** Consumers commit every 5 s by default, so the lag of a shorter time has no trend. */
const TREND_SPAN_MS_MIN = 15_000;
const TREND_SPAN_MS_MAX = 60_000;

/** @type {TableColumn<GroupMemberJson>[]} */
const TASK_COLUMNS = [
  { title: "Active tasks", cell: ({ activeTasks }) => taskList(activeTasks) },
  { title: "Standby tasks", cell: ({ standbyTasks }) => taskList(standbyTasks) },
];

/** @typedef {GroupDetailJson & { points: { timeMs: number, lag: number | null }[] }} GroupWithLagHistory */

/**
 * @param {LoginSessionJson} session
 * @param {string} name
 * @param {string} tab
 * @returns {PageView}
 */
export function groupPage({ canWrite }, name, tab) {
  const content = whenLoaded(useGroup(name), (group) => [
    pageHeader(name, {
      badges: groupState(group),
      actions: canWrite && [
        button("Delete", () => openDeleteGroup(group), "danger"),
        group.lagByTopic.length > 0 && button("Reset offsets", () => openResetOffsets(group)),
      ],
    }),
    figureRow([
      { label: "Lag", value: count(group.lag), note: [lagTrend(group), " ", noCommitMark(group)] },
      ...progressFigures(group),
    ]),
    missingProgress(group),
    figureRow([
      {
        label: "Members",
        value: count(group.members),
        note: group.protocolType && `protocol: ${group.protocolType}`,
      },
      { label: "Topics", value: count(group.topicCount) },
      {
        label: "Assignor",
        value: group.assignor || UNKNOWN,
        note: group.type && `group type: ${group.type}`,
      },
      {
        label: "Coordinator",
        value: `Broker ${group.coordinator}`,
        href: link(["brokers", group.coordinator]),
      },
    ]),
    group.lagByTopic.length > 0 && h("div.columns", {}, lagPlot(group), lagByTopic(group)),
    tabs(
      [
        { path: "offsets", label: "Offsets", content: () => offsets(group) },
        {
          path: "members",
          label: "Members",
          count: count(group.members),
          content: () => members(group),
        },
      ],
      tab,
      (path) => link(["groups", name, path]),
    ),
  ]);
  return { trail: [{ label: "Groups", href: link(["groups"]) }, { label: name }], content };
}

/** @param {string} name */
function useGroup(name) {
  return useLiveData({
    subject: `group ${name}`,
    load: async (signal, /** @type {GroupWithLagHistory | undefined} */ previous) => {
      const group = await get("group", { group: name }, signal);
      const point = { timeMs: Date.now(), lag: group.lag === null ? null : Number(group.lag) };
      return { ...group, points: [...(previous?.points ?? []), point].slice(-LAG_POINTS_MAX) };
    },
  });
}

/**
 * The page's own observation, for a group whose coordinator reports no progress.
 * @param {GroupWithLagHistory} group
 */
function lagTrend({ points, progress }) {
  if (progress) return "records";
  const last = points[points.length - 1];
  const first = points.find(({ timeMs }) => last.timeMs - timeMs <= TREND_SPAN_MS_MAX) ?? last;
  const spanMs = last.timeMs - first.timeMs;
  if (!last.lag || first.lag === null || spanMs < TREND_SPAN_MS_MIN) return "records";
  const perMs = (last.lag - first.lag) / spanMs;
  if (perMs === 0) return "records, unchanged";
  return perMs > 0
    ? `rising by ${compact(perMs * 1000)}/s`
    : `falling, zero in about ${duration(Math.ceil(last.lag / -perMs / 1000) * 1000)}`;
}

/** @param {GroupWithLagHistory} group */
function lagPlot({ points }) {
  return plot({
    title: "Lag since you opened this page",
    unit: "count",
    times: points.map(({ timeMs }) => timeMs),
    series: [{ label: "Records", values: points.map(({ lag }) => lag) }],
  });
}

/** @param {GroupDetailJson} group */
function lagByTopic({ lagByTopic: rows }) {
  return card(
    "Lag by topic",
    null,
    h(
      "div.short",
      {},
      table(rows, {
        label: "lag by topic",
        keyOf: ({ topic }) => topic,
        columns: [
          { title: "Topic", kind: "name", cell: ({ topic }) => nameLink("topics", topic) },
          countColumn("Partitions", "partitions"),
          lagColumn(rows),
          PROGRESS_COLUMNS.lagSeconds,
        ],
      }),
    ),
  );
}

/** @param {GroupDetailJson} group */
function offsets({ name, type, lagByTopic: topics }) {
  const live = useApi("group/offsets", { group: name }, listParameters("topic"));
  /** @type {[string, string][]} */
  const choices = topics.map(({ topic }) => [topic, topic]);
  return pagedList(live, {
    label: "offsets",
    keyOf: partitionKey,
    defaultSort: "partition",
    filters:
      (topics.length > 1 || parameter("topic")) &&
      filterSelect("Topic", "topic", [["", "All topics"], ...choices]),
    empty: emptyState(
      "group",
      "No offsets",
      "The group has not committed any, and no partition is assigned to it.",
    ),
    columns: [
      ...partitionColumns(),
      {
        title: "Client",
        sort: "client",
        kind: "name",
        cell: ({ clientId, memberId, members: sharing }) =>
          memberId === null
            ? muted("not assigned")
            : sharing > 1
              ? `${count(sharing)} members`
              : h("span.clipped", { title: memberId }, clientId),
      },
      { title: "Host", cell: (row) => (row.members === 1 ? row.host : muted()) },
      { title: offsetTitle(type), kind: "number", cell: committedOffset },
      { title: "End offset", kind: "number", cell: ({ endOffset }) => endOffset ?? muted() },
      lagColumn(live.data?.items),
    ],
  });
}

/** @param {GroupOffsetJson} row */
function committedOffset({ topic, partition, committedOffset: offset }) {
  const href = link(["topics", topic, "records"], { partition, from: "offset", offset });
  return offset === null
    ? muted()
    : h("a", { href, title: "Show the records that the group reads next" }, offset);
}

/** @param {GroupJson} group */
function members({ name: group, type }) {
  const live = useApi("group/members", { group }, listParameters());
  return pagedList(live, {
    label: "members",
    keyOf: ({ memberId }) => memberId,
    defaultSort: "client",
    empty: emptyState("group", "No members", "No consumer of this group is running."),
    columns: [
      {
        title: "Client",
        sort: "client",
        kind: "name",
        cell: ({ clientId, memberId, instanceId, processId }) => [
          h("span.clipped", { title: clientId }, clientId),
          h("code.clipped.muted", { title: memberId }, memberId),
          instanceId !== null && h("span.clipped.muted", {}, `instance ${instanceId}`),
          processId !== null &&
            h("span.clipped.muted", { title: processId }, `process ${processId}`),
        ],
      },
      { title: "Host", sort: "host", cell: ({ host }) => host },
      ...(type === "streams" ? TASK_COLUMNS : []),
      { title: "Assignment", kind: "name", cell: assignment },
      countColumn("Partitions", "partitions"),
      // The records of a share group wait for any member.
      ...(type === "share" ? [] : [lagColumn(live.data?.items)]),
    ],
  });
}

/** @param {GroupMemberJson} member */
function assignment({ assignment: topics, partitions: total }) {
  const listed = topics.reduce((sum, { partitions }) => sum + partitions.length, 0);
  return [
    topics.map(({ topic, partitions }) =>
      h(
        "span.clipped",
        { title: `${topic}: ${ranges(partitions)}` },
        h("a", { href: link(["topics", topic]) }, topic),
        " ",
        muted(ranges(partitions)),
      ),
    ),
    total > listed && muted(`and ${count(total - listed)} more`),
    total === 0 && muted(),
  ];
}

/** @param {TasksJson | null} tasks */
function taskList(tasks) {
  if (!tasks?.count) return muted();
  const listed = tasks.listed.reduce((sum, { partitions }) => sum + partitions.length, 0);
  return [
    tasks.listed.map(({ subtopology, partitions }) =>
      h(
        "span.clipped",
        { title: `Subtopology ${subtopology}, partitions ${ranges(partitions)}` },
        `${subtopology}: `,
        muted(ranges(partitions)),
      ),
    ),
    tasks.count > listed && muted(`and ${count(tasks.count - listed)} more`),
  ];
}
