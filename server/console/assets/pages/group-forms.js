// The forms that reset a group's offsets and delete a group.

import { link } from "../address.js";
import { get, post } from "../api.js";
import { h } from "../dom.js";
import { dateTimeInput, plural } from "../format.js";
import { select } from "../widgets/controls.js";
import { field, openForm } from "../widgets/dialog.js";
import { muted } from "../widgets/figures.js";
import { banner } from "../widgets/states.js";
import { table } from "../widgets/table.js";
import { sameTopic, unlessMissing } from "../widgets/unknown-outcomes.js";
import { optionalNumber } from "./topic-forms.js";

const PAGE_ROWS_MAX = 500;

/** @type {[string, string][]} */
const TARGETS = [
  ["earliest", "The oldest record"],
  ["latest", "The end"],
  ["time", "A time"],
  ["offset", "An offset"],
];

/**
 * The first submission only shows the new offsets; a second one without an edit commits exactly those.
 * @param {GroupDetailJson} group
 */
export function openResetOffsets({ name, type, members, lagByTopic }) {
  const now = dateTimeInput(Date.now());
  let target = "earliest";
  let editCount = 0;
  /** @type {OffsetResetJson | undefined} */
  let preview;
  openForm({
    title: `Reset the offsets of ${name}`,
    action: () => (preview ? `Reset ${plural(preview.offsets.length, "partition")}` : "Preview"),
    onEdit: () => ([preview, editCount] = [undefined, editCount + 1]),
    fields: () => [
      runningMembers(members),
      h(
        "div.field-row",
        {},
        field(
          "Topic",
          select(
            lagByTopic.map(({ topic }) => [topic, topic]),
            { name: "topic" },
          ),
        ),
        field(
          "Partition",
          h("input", { name: "partition", type: "number", min: 0, placeholder: "All" }),
        ),
      ),
      h(
        "div.field-row",
        {},
        field(
          "Move to",
          select(TARGETS, { name: "to", onchange: (event) => (target = event.target.value) }),
        ),
        target === "time" &&
          field(
            "Local time",
            h("input", {
              name: "time",
              type: "datetime-local",
              step: 1,
              required: true,
              value: now,
            }),
          ),
        target === "offset" &&
          field(
            "Offset",
            h("input", {
              name: "offset",
              inputmode: "numeric",
              pattern: "[0-9]{1,19}",
              required: true,
            }),
          ),
      ),
      preview && previewTable(preview, type),
    ],
    prepare: async (value) => {
      const [shown, editCountBefore] = [preview, editCount];
      if (shown) return commitOffsets(name, value("topic"), shown, () => (preview = undefined));
      const reset = await post("group/reset-offsets", {
        group: name,
        topic: value("topic"),
        partition: optionalNumber(value("partition")),
        to: value("to"),
        offset: value("offset") || undefined,
        time: value("time") ? new Date(value("time")).getTime() : undefined,
        dryRun: true,
      });
      if (editCount === editCountBefore) preview = reset;
      return undefined;
    },
  });
}

/**
 * @param {string} group
 * @param {string} topic
 * @param {OffsetResetJson} preview
 * @param {() => void} dropPreview After a refusal the user needs a new one.
 * @returns {import("../widgets/dialog.js").Change}
 */
function commitOffsets(group, topic, { topicId, offsets }, dropPreview) {
  return {
    send: async () => {
      await post("group/commit-offsets", { group, topic, topicId, offsets }).finally(dropPreview);
      return `Reset the offsets of ${plural(offsets.length, "partition")}.`;
    },
    lookUp: async (signal) => {
      await sameTopic(topic, topicId, signal);
      const committed = new Map();
      for (let page = 1, pages = 1; page <= pages; page++) {
        const list = await get(
          "group/offsets",
          { group, topic, page, size: PAGE_ROWS_MAX },
          signal,
        );
        for (const row of list.items) committed.set(row.partition, row.committedOffset);
        pages = Math.ceil(list.total / PAGE_ROWS_MAX);
      }
      const hasAll = offsets.every(({ partition, to }) => committed.get(partition) === to);
      return hasAll && "The group has the new offsets.";
    },
  };
}

/** @param {GroupDetailJson} group */
export function openDeleteGroup({ name, type, members, offsetsDigest }) {
  openForm({
    title: `Delete ${name}`,
    action: () => "Delete the group",
    isDestructive: true,
    fields: () => [
      runningMembers(members),
      h(
        "p",
        {},
        `This deletes the group’s ${type === "share" ? "start offsets and delivery counts" : "committed offsets"}. `,
        "Its consumers will start where ",
        h("code", {}, type === "share" ? "share.auto.offset.reset" : "auto.offset.reset"),
        " says.",
        type === "streams" && " Its internal topics are kept.",
      ),
    ],
    prepare: async () => ({
      send: async () => {
        await post("group/delete", { group: name, offsetsDigest });
        location.hash = link(["groups"]);
        return `Deleted the group ${name}.`;
      },
      lookUp: async (signal) =>
        !(await unlessMissing(get("group", { group: name }, signal))) &&
        "The group no longer exists.",
    }),
  });
}

/** @param {string} type The type of a group. */
export function offsetTitle(type) {
  return type === "share" ? "Start offset" : "Committed";
}

/** @param {number} members */
function runningMembers(members) {
  return (
    members > 0 &&
    banner("warn", `The group has ${plural(members, "member")}. Stop its consumers first.`)
  );
}

/**
 * @param {OffsetResetJson} reset
 * @param {string} type
 */
function previewTable({ offsets }, type) {
  return h(
    "div.card.short",
    {},
    table(offsets, {
      label: "new offsets",
      keyOf: ({ partition }) => partition,
      columns: [
        { title: "Partition", cell: ({ partition }) => partition },
        { title: offsetTitle(type), kind: "number", cell: ({ from }) => from ?? muted() },
        { title: "New offset", kind: "number", cell: ({ to }) => to },
      ],
    }),
  );
}
