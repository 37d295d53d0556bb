// The list of topics.

import { parameter } from "../address.js";
import { h } from "../dom.js";
import { bytes, bytesPerSecond, count } from "../format.js";
import { health } from "../health.js";
import { useApi } from "../live-data.js";
import { countColumn } from "../widgets/columns.js";
import { button, filterCheckbox } from "../widgets/controls.js";
import {
  badge,
  faultStatus,
  lagFigure,
  muted,
  nameLink,
  pageHeader,
  status,
} from "../widgets/figures.js";
import { icon } from "../widgets/icons.js";
import { missingBrokers } from "../widgets/missing-brokers.js";
import { command, emptyState, noProblemState } from "../widgets/states.js";
import { listParameters, pagedList } from "../widgets/table.js";
import { openCreateTopic } from "./topic-forms.js";

/**
 * @param {LoginSessionJson} session
 * @returns {PageView}
 */
export function topicsPage({ canWrite }) {
  const live = useApi("topics", {}, listParameters("internal", "problems"));
  const list = pagedList(live, {
    label: "topics",
    keyOf: ({ name }) => name,
    defaultSort: "name",
    filters: [
      filterCheckbox("Only with problems", "problems"),
      filterCheckbox("Internal topics", "internal"),
    ],
    note: missingBrokers(live.data, "of the column In"),
    empty: parameter("problems")
      ? noProblemState(
          "No topic has a problem",
          "All partitions have a leader, and all replicas are in sync.",
        )
      : noTopics(),
    columns: [
      {
        title: "Topic",
        sort: "name",
        kind: "name",
        cell: ({ name, isInternal }) =>
          h("span.inline", {}, nameLink("topics", name), isInternal && badge("Internal")),
      },
      { title: "Health", sort: "problems", cell: topicHealth },
      countColumn("Partitions", "partitions"),
      {
        title: "Replicas",
        sort: "replicationFactor",
        kind: "number",
        hint: "The replication factor",
        cell: (topic) => topic.replicationFactor,
      },
      {
        title: "Records",
        sort: "records",
        kind: "number",
        hint: "End offsets minus start offsets",
        cell: ({ records }) => count(records),
      },
      {
        title: "Size",
        sort: "size",
        kind: "number",
        hint: "Of all replicas",
        cell: ({ sizeBytes }) => bytes(sizeBytes),
      },
      {
        title: "In",
        sort: "bytesIn",
        kind: "number",
        hint: "Produced to all brokers",
        cell: ({ bytesIn }) => (bytesIn ? bytesPerSecond(bytesIn) : muted()),
      },
      {
        title: "Groups",
        sort: "groups",
        kind: "number",
        cell: ({ groups }) => (groups ? count(groups) : muted()),
      },
      {
        title: "Lag",
        sort: "lag",
        kind: "number",
        hint: "The sum of all groups",
        cell: (topic) => lagFigure(topic, live.data?.items ?? []),
      },
    ],
  });
  const actions = canWrite && button([icon("plus"), "Create topic"], openCreateTopic, "primary");
  return { trail: [{ label: "Topics" }], content: [pageHeader("Topics", { actions }), list] };
}

/** @param {TopicJson} topic */
export function topicHealth({ name, offline, underReplicated, brokers }) {
  if (offline > 0) return status(`${count(offline)} offline`, "bad");
  if (health().faults?.failingTiered.includes(name)) return status("Tiering fails", "bad");
  return underReplicated > 0
    ? status(`${count(underReplicated)} under-replicated`, "warn")
    : (faultStatus(brokers) ?? status("Healthy", "good"));
}

export function noTopics() {
  return emptyState(
    "topic",
    "No topics",
    "There are none yet, or none that you may describe.",
    command("chiplog topics --bootstrap-server HOST:PORT --create --topic orders"),
  );
}
