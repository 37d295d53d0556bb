// The sections of the console, in the order of the side bar.

/** @type {{ path: string, label: string, icon: import("./widgets/icons.js").IconName, key: string }[]} */
export const SECTIONS = [
  { path: "", label: "Overview", icon: "overview", key: "o" },
  { path: "metrics", label: "Metrics", icon: "metrics", key: "m" },
  { path: "traffic", label: "Traffic", icon: "traffic", key: "f" },
  { path: "brokers", label: "Brokers", icon: "broker", key: "b" },
  { path: "topics", label: "Topics", icon: "topic", key: "t" },
  { path: "groups", label: "Groups", icon: "group", key: "g" },
  { path: "reassignments", label: "Reassignments", icon: "move", key: "r" },
  { path: "acls", label: "ACLs", icon: "lock", key: "a" },
  { path: "quotas", label: "Quotas", icon: "gauge", key: "q" },
];
