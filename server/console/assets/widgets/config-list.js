// The settings of a broker or a topic.

import { h } from "../dom.js";
import { bytes, duration } from "../format.js";
import { filterCheckbox, iconButton } from "./controls.js";
import { badge, muted } from "./figures.js";
import { emptyState } from "./states.js";
import { pagedList } from "./table.js";

/** @type {Record<ConfigEntryJson["source"], string>} */
const SOURCES = {
  topic: "This topic",
  broker: "This broker, dynamic",
  cluster: "All brokers, dynamic",
  file: "Broker’s configuration",
  default: "Default",
  unknown: "Unknown",
};

/**
 * @param {import("../live-data.js").LiveData<ListPageJson<ConfigEntryJson>>} live
 * @param {(entry: ConfigEntryJson) => void} [edit]
 */
export function configList(live, edit) {
  /** @type {TableColumn<ConfigEntryJson>[]} */
  const columns = [
    { title: "Setting", sort: "name", cell: ({ name }) => h("code", {}, name) },
    { title: "Value", kind: "wide", cell: configValue },
    {
      title: "Source",
      sort: "source",
      cell: ({ source }) =>
        source === "default" ? muted(SOURCES[source]) : badge(SOURCES[source], "accent"),
    },
  ];
  if (edit) {
    columns.push({
      title: "Change",
      cell: (entry) =>
        !entry.isReadOnly && iconButton("edit", `Change ${entry.name}`, () => edit(entry)),
    });
  }
  return pagedList(live, {
    label: "settings",
    columns,
    keyOf: ({ name }) => name,
    defaultSort: "source",
    filters: filterCheckbox("Only changed", "changed"),
    empty: emptyState("check", "All settings have their defaults"),
  });
}

/** @param {ConfigEntryJson} entry */
function configValue({ name, value, isSensitive }) {
  if (isSensitive) return muted("hidden");
  if (!value) return muted(value === null ? "not set" : "empty");
  const number = /^\d+$/.test(value) ? Number(value) : 0;
  const isLarge = number >= 1024 && Number.isSafeInteger(number);
  const readable =
    isLarge && (name.endsWith(".ms") ? duration(number) : name.endsWith(".bytes") && bytes(number));
  return [h("code", {}, value), readable && h("span.muted.aside", {}, readable)];
}
