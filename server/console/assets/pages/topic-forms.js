// The forms that create, change and delete topics, and produce a record. Each sends the topic's id and
// what it has shown, so that the node refuses a change that would now mean something else.

import { link } from "../address.js";
import { get, post } from "../api.js";
import { h } from "../dom.js";
import { plural } from "../format.js";
import { closeRecordReader } from "../records/browser.js";
import { findProduced } from "../records/find-produced.js";
import { select } from "../widgets/controls.js";
import { field, openForm } from "../widgets/dialog.js";
import { sameTopic, unlessMissing } from "../widgets/unknown-outcomes.js";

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
    prepare: async (value) => {
      const topic = value("topic").trim();
      const configs = pairs(value("configs")).map(([name, text]) => [name, text.trim()]);
      const partitions = optionalNumber(value("partitions"));
      const replicationFactor = optionalNumber(value("replicationFactor"));
      return {
        send: async () => {
          await post("topics/create", {
            topic,
            partitions,
            replicationFactor,
            configs: Object.fromEntries(configs),
          });
          location.hash = link(["topics", topic]);
          return `Created the topic ${topic}.`;
        },
        lookUp: async (signal) => {
          const found = await unlessMissing(get("topic", { topic }, signal));
          if (!found) return false;
          const isWanted = [
            (partitions ?? found.partitions) === found.partitions,
            (replicationFactor ?? found.replicationFactor) === found.replicationFactor,
            ...(await Promise.all(configs.map(([key, it]) => hasSetting(topic, key, it, signal)))),
          ];
          if (isWanted.includes(false)) throw new Error(`Another topic has the name ${topic}`);
          return `${topic} exists, with ${plural(found.partitions, "partition")}.`;
        },
      };
    },
  });
}

/** @param {TopicDetailJson} topic */
export function openAddPartitions({ name, id, partitions }) {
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
    prepare: async (value) => {
      const wanted = Number(value("partitions"));
      return {
        send: async () => {
          await post("topic/add-partitions", {
            topic: name,
            topicId: id,
            partitions: wanted,
            shownPartitions: partitions,
          });
          return `${name} has ${plural(wanted, "partition")}.`;
        },
        lookUp: async (signal) => {
          const found = await sameTopic(name, id, signal);
          return (
            found.partitions >= wanted && `${name} has ${plural(found.partitions, "partition")}.`
          );
        },
      };
    },
  });
}

/** @param {TopicDetailJson} topic */
export function openDeleteTopic({ name, id }) {
  openForm({
    title: `Delete ${name}`,
    action: () => "Delete the topic",
    isDestructive: true,
    fields: () => [
      h("p", {}, "This deletes the topic with all its records, and cannot be undone."),
      field("Type its name to confirm", h("input", { name: "topic", required: true })),
    ],
    prepare: async (value) => {
      if (value("topic").trim() !== name) throw new Error(`The name is not ${name}`);
      return {
        send: async () => {
          await post("topic/delete", { topic: name, topicId: id });
          location.hash = link(["topics"]);
          return `Deleted the topic ${name}.`;
        },
        lookUp: async (signal) => {
          const found = await unlessMissing(get("topic", { topic: name }, signal));
          return found?.id !== id && "The topic no longer exists.";
        },
      };
    },
  });
}

/**
 * @param {TopicDetailJson} topic
 * @param {ConfigEntryJson} entry
 */
export function openChangeSetting({ name: topic, id }, { name, value: current, source }) {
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
    prepare: async (value) => {
      const wanted = value("remove") ? null : value("value").trim();
      return {
        send: async () => {
          await post("topic/alter-configs", {
            topic,
            topicId: id,
            configs: { [name]: wanted },
            shownConfigs: { [name]: { value: current, isOfTopic: source === "topic" } },
          });
          return `Changed ${name}.`;
        },
        lookUp: async (signal) => {
          await sameTopic(topic, id, signal);
          const isWanted = await hasSetting(topic, name, wanted, signal);
          return isWanted && `${name} is ${wanted ?? "the broker’s value"}.`;
        },
      };
    },
  });
}

/** @param {TopicDetailJson} topic */
export function openProduce({ name, id, partitions }) {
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
    prepare: async (value) => {
      const text = (/** @type {string} */ data) => ({ encoding: "text", data });
      const encoding = value("encoding");
      const data = encoding === "base64" ? value("value").replace(/\s/g, "") : value("value");
      const place = { topic: name, topicId: id, partition: optionalNumber(value("partition")) };
      const record = {
        key: value("key") ? text(value("key")) : null,
        value: encoding === "null" ? null : { encoding, data },
        headers: pairs(value("headers")).map(([key, content]) => ({ key, value: text(content) })),
      };
      return {
        send: async () => {
          const { partition, offset } = await post("topic/produce", { ...place, ...record });
          closeRecordReader();
          return `Produced offset ${offset} of partition ${partition}.`;
        },
        lookUp: await findProduced(place, record),
      };
    },
  });
}

/**
 * @param {string} topic
 * @param {string} name
 * @param {string | null} wanted Null stands for the broker's value.
 * @param {AbortSignal} signal
 */
async function hasSetting(topic, name, wanted, signal) {
  const { items } = await get("topic/configs", { topic, q: name }, signal);
  const found = items.find((entry) => entry.name === name);
  const own = found?.source === "topic" ? found.value : null;
  // Brokers print a list without its blanks.
  return own?.replace(/\s/g, "") === wanted?.replace(/\s/g, "");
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
