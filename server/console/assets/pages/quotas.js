// The list of client quotas.

import { h } from "../dom.js";
import { bytesPerSecond } from "../format.js";
import { useApi } from "../live-data.js";
import { badge, muted, pageHeader } from "../widgets/figures.js";
import { command, emptyState } from "../widgets/states.js";
import { listParameters, pagedList } from "../widgets/table.js";

/** @returns {PageView} */
export function quotasPage() {
  const list = pagedList(useApi("quotas", {}, listParameters()), {
    label: "quotas",
    keyOf: ({ entity }) => JSON.stringify(entity),
    defaultSort: "entity",
    empty: emptyState(
      "gauge",
      "No quotas",
      "No client is limited. This command sets quotas:",
      command("chiplog configs --help"),
    ),
    columns: [
      {
        title: "Applies to",
        sort: "entity",
        kind: "wide",
        cell: ({ entity }) =>
          entity.map(({ type, name }) =>
            h(
              "div.line",
              {},
              badge(type),
              h("span.aside", {}, name ?? muted("each without a quota of its own")),
            ),
          ),
      },
      {
        title: "Quota",
        cell: ({ values }) => values.map(({ name }) => h("div.line", {}, h("code", {}, name))),
      },
      {
        title: "Limit",
        kind: "number",
        cell: ({ values }) => values.map((quota) => h("div.line", {}, limit(quota))),
      },
    ],
  });
  return {
    trail: [{ label: "Quotas" }],
    content: [pageHeader("Quotas", { note: "Each limit holds on each broker." }), list],
  };
}

/** @param {{ name: string, value: number }} quota */
function limit({ name, value }) {
  if (name.endsWith("byte_rate")) return bytesPerSecond(value);
  return name.endsWith("percentage") ? `${value}%` : `${value}/s`;
}
