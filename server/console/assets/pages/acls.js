// The list of ACLs.

import { h } from "../dom.js";
import { useApi } from "../live-data.js";
import { badge, pageHeader } from "../widgets/figures.js";
import { command, emptyState } from "../widgets/states.js";
import { listParameters, pagedList } from "../widgets/table.js";

/** @returns {PageView} */
export function aclsPage() {
  const live = useApi("acls", {}, listParameters());
  const list = pagedList(live, {
    label: "ACLs",
    keyOf: (acl) => JSON.stringify(acl),
    defaultSort: "principal",
    empty: live.data?.isEnabled
      ? emptyState("lock", "No ACLs", "This command adds them:", command("chiplog acls --help"))
      : emptyState("lock", "This cluster has no authorizer", [
          "Every client may do everything. The setting ",
          h("code", {}, "authorizer.class.name"),
          " turns ACLs on.",
        ]),
    columns: [
      { title: "Principal", sort: "principal", kind: "wide", cell: ({ principal }) => principal },
      {
        title: "Permission",
        cell: ({ permission }) =>
          badge(words(permission), permission === "ALLOW" ? "accent" : "bad"),
      },
      { title: "Operation", sort: "operation", cell: ({ operation }) => words(operation) },
      { title: "Type", cell: ({ resourceType }) => words(resourceType) },
      {
        title: "Resource",
        sort: "resource",
        kind: "wide",
        cell: ({ resourceName, patternType }) => [
          h("code", {}, resourceName),
          patternType === "PREFIXED" && h("span.aside", {}, badge("Prefix")),
        ],
      },
      { title: "From host", cell: ({ host }) => host },
    ],
  });
  return { trail: [{ label: "ACLs" }], content: [pageHeader("ACLs"), list] };
}

/** @param {string} name As `DESCRIBE_CONFIGS`. */
function words(name) {
  return name.slice(0, 1) + name.slice(1).toLowerCase().replaceAll("_", " ");
}
