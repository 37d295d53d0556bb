// The forms that create, change and delete topics, and produce a record.

import { link } from "../address.js";
import { post } from "../api.js";
import { h } from "../dom.js";
import { plural } from "../format.js";
import { closeRecordReader } from "../records/browser.js";
import { select } from "../widgets/controls.js";
import { field, openForm } from "../widgets/dialog.js";

export function openCreateTopic() {
  const optional = { type: "number", min: 1, placeholder: "The broker’s default" };
  openForm({
    title: "Create a topic",
    action: () => "Create",
    fields: () => [
      field(
        "Name",
        h("input", { name: "topic", required: true, maxlength: 249 }),
        "Letters, digits, dots, underscores and hyphens.",
      ),
      h(
        "div.field-row",
        {},
        field("Partitions", h("input", { ...optional, name: "partitions" })),
        field("Replication factor", h("input", { ...optional, name: "replicationFactor" })),
      ),
      field(
        "Settings",
        h("textarea", { name: "configs", rows: 3, placeholder: "retention.ms=86400000" }),
        "One name=value on each line.",
      ),
    ],
    submit: async (value) => {
      const topic = value("topic").trim();
      const configs = pairs(value("configs")).map(([name, text]) => [name, text.trim()]);
      await post("topics/create", {
        topic,
        partitions: optionalNumber(value("partitions")),
        replicationFactor: optionalNumber(value("replicationFactor")),
        configs: Object.fromEntries(configs),
      });
      location.hash = link(["topics", topic]);
      return `Created the topic ${topic}.`;
    },
  });
}

/** @param {TopicJson} topic */
export function openAddPartitions({ name, partitions }) {
  openForm({
    title: `Add partitions to ${name}`,
    action: () => "Add partitions",
    fields: () =>
      field(
        "New number of partitions",
        h("input", {
          name: "partitions",
          type: "number",
          required: true,
          min: partitions + 1,
          value: String(partitions + 1),
        }),
        `It has ${plural(partitions, "partition")}. They cannot be removed again, and records of one key may go to another partition from now on.`,
      ),
    submit: async (value) => {
      await post("topic/add-partitions", { topic: name, partitions: Number(value("partitions")) });
      return `${name} has ${plural(Number(value("partitions")), "partition")}.`;
    },
  });
}

/** @param {TopicJson} topic */
export function openDeleteTopic({ name }) {
  openForm({
    title: `Delete ${name}`,
    action: () => "Delete the topic",
    isDestructive: true,
    fields: () => [
      h("p", {}, "This deletes the topic with all its records, and cannot be undone."),
      field("Type its name to confirm", h("input", { name: "topic", required: true })),
    ],
    submit: async (value) => {
      if (value("topic").trim() !== name) throw new Error(`The name is not ${name}`);
      await post("topic/delete", { topic: name });
      location.hash = link(["topics"]);
      return `Deleted the topic ${name}.`;
    },
  });
}

/**
 * @param {string} topic
 * @param {ConfigEntryJson} entry
 */
export function openChangeSetting(topic, { name, value: current, source }) {
  openForm({
    title: `Change a setting of ${topic}`,
    action: () => "Save",
    fields: () => [
      field(name, h("input", { name: "value", value: current ?? "" })),
      source === "topic" &&
        h(
          "label.checkbox",
          {},
          h("input", { type: "checkbox", name: "remove" }),
          "Use the broker’s value instead",
        ),
    ],
    submit: async (value) => {
      await post("topic/alter-configs", {
        topic,
        configs: { [name]: value("remove") ? null : value("value").trim() },
      });
      return `Changed ${name}.`;
    },
  });
}

/** @param {TopicJson} topic */
export function openProduce({ name, partitions }) {
  openForm({
    title: `Produce to ${name}`,
    action: () => "Produce",
    fields: () => [
      h(
        "div.field-row",
        {},
        field("Key", h("input", { name: "key", placeholder: "null" })),
        field(
          "Partition",
          h("input", {
            name: "partition",
            type: "number",
            min: 0,
            max: partitions - 1,
            placeholder: "By the key",
          }),
        ),
      ),
      field("Value", h("textarea", { name: "value", rows: 6 })),
      field(
        "The value is",
        select(
          [
            ["text", "Text"],
            ["base64", "Base64 of its bytes"],
            ["null", "Null (a tombstone)"],
          ],
          { name: "encoding" },
        ),
      ),
      field("Headers", h("textarea", { name: "headers", rows: 2 }), "One name=value on each line."),
    ],
    submit: async (value) => {
      const text = (/** @type {string} */ data) => ({ encoding: "text", data });
      const encoding = value("encoding");
      const data = encoding === "base64" ? value("value").replace(/\s/g, "") : value("value");
      const { partition, offset } = await post("topic/produce", {
        topic: name,
        partition: optionalNumber(value("partition")),
        key: value("key") ? text(value("key")) : null,
        value: encoding === "null" ? null : { encoding, data },
        headers: pairs(value("headers")).map(([key, content]) => ({ key, value: text(content) })),
      });
      closeRecordReader();
      return `Produced offset ${offset} of partition ${partition}.`;
    },
  });
}

/** @param {string} text */
export function optionalNumber(text) {
  return text === "" ? undefined : Number(text);
}

/**
 * Splits lines of `name=value`.
 * @param {string} text
 */
function pairs(text) {
  return text
    .split(/\r?\n/)
    .filter((line) => line.trim())
    .map((line) => {
      const at = line.indexOf("=");
      if (at < 0 || !line.slice(0, at).trim())
        throw new Error(`The line “${line}” is not name=value`);
      return [line.slice(0, at).trim(), line.slice(at + 1)];
    });
}
