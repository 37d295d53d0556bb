// Who loads the cluster: the tables of `chiplog top`.

import { link, parameter } from "../address.js";
import { h } from "../dom.js";
import {
  bytesPerSecond,
  clockTime,
  count,
  duration,
  latency,
  percent,
  perSecond,
  UNKNOWN,
} from "../format.js";
import { useApi } from "../live-data.js";
import { tabs } from "../widgets/controls.js";
import { brokerChip, figureRow, meter, muted, nameLink, pageHeader } from "../widgets/figures.js";
import { missingBrokers, remark } from "../widgets/missing-brokers.js";
import { emptyState, whenLoaded } from "../widgets/states.js";
import { listParameters, pagedList } from "../widgets/table.js";

/** @typedef {TableColumn<TrafficRowJson>} Column */

/** @type {[key: keyof RatesJson, title: string, format: (rate: number) => string][]} */
const RATES = [
  ["bytesIn", "In", bytesPerSecond],
  ["bytesOut", "Out", bytesPerSecond],
  ["recordsIn", "Records in", perSecond],
  ["recordsOut", "Records out", perSecond],
  ["requests", "Requests", perSecond],
  ["errors", "Errors", perSecond],
  ["throttleMs", "Throttled", (ms) => `${latency(ms)}/s`],
];

/** @type {Column} */
const LOAD = {
  title: "Load",
  sort: "busy",
  kind: "number",
  hint: "The share of the time in which the shard, or a broker’s busiest shard, has worked",
  cell: ({ busy = 0 }) => h("span.with-meter", {}, percent(busy), meter(busy, "idle")),
};

/**
 * Each table with the columns before its rates. Brokers and shards are in the order of their
 * numbers at first, and the others have the heaviest first.
 * @type {{ path: TrafficTable, label: string, defaultSort: string, columns: Column[] }[]}
 */
const TABLES = [
  {
    path: "brokers",
    label: "Brokers",
    defaultSort: "name",
    columns: [nameColumn("Broker", (row) => brokerLink(row, `Broker ${row.broker}`)), LOAD],
  },
  {
    path: "shards",
    label: "Shards",
    defaultSort: "name",
    columns: [
      nameColumn("Shard", (row) => brokerLink(row, `Broker ${row.broker}, shard ${row.shard}`)),
      LOAD,
    ],
  },
  {
    path: "topics",
    label: "Topics",
    defaultSort: "rank",
    columns: [nameColumn("Topic", ({ topic = "" }) => nameLink("topics", topic, "traffic"))],
  },
  {
    path: "partitions",
    label: "Partitions",
    defaultSort: "rank",
    columns: [
      nameColumn("Topic", ({ topic = "", partition }) =>
        h(
          "a.name.clipped",
          { href: link(["topics", topic, "records"], { partition }), title: topic },
          topic,
        ),
      ),
      { title: "Partition", kind: "number", cell: ({ partition }) => partition },
      {
        title: "Broker",
        sort: "broker",
        cell: ({ broker }) => (broker === undefined ? muted() : brokerChip(broker)),
      },
      { title: "Shard", kind: "number", cell: ({ shard }) => shard ?? muted() },
    ],
  },
  {
    path: "clients",
    label: "Client ids",
    defaultSort: "rank",
    columns: [
      nameColumn("Client id", ({ clientId }) =>
        h("span.clipped", { title: clientId }, nameText(clientId)),
      ),
      {
        title: "User",
        sort: "user",
        cell: ({ user }) =>
          user === undefined
            ? muted()
            : h("span.clipped.user-name", { title: user }, nameText(user)),
      },
    ],
  },
  {
    path: "users",
    label: "Users",
    defaultSort: "rank",
    columns: [
      nameColumn("User", ({ user }) =>
        user
          ? h(
              "a.name.clipped",
              { href: link(["traffic", "clients"], { q: user }), title: user },
              user,
            )
          : nameText(user),
      ),
    ],
  },
];

/**
 * @param {string} tab
 * @returns {PageView}
 */
export function trafficPage(tab) {
  const content = whenLoaded(useApi("traffic"), (traffic) => [
    pageHeader("Traffic", {
      note:
        traffic.endMs !== null &&
        `Rates of the ${duration(traffic.intervalMs)} until ${clockTime(traffic.endMs)}. Replication is not counted.`,
    }),
    missingBrokers(traffic),
    totals(traffic),
    tabs(
      TABLES.map((table) => ({
        path: table.path,
        label: table.label,
        count: count(traffic.rows[table.path]),
        content: () => list(table, traffic),
      })),
      tab,
      (path) => link(["traffic", path]),
    ),
  ]);
  return { trail: [{ label: "Traffic" }], content };
}

/** @param {TrafficJson} traffic */
function totals({ total }) {
  return figureRow(
    RATES.map(([key, label, format]) => ({ label, value: total ? format(total[key]) : UNKNOWN })),
  );
}

/**
 * @param {(typeof TABLES)[number]} table
 * @param {TrafficJson} traffic
 */
function list({ path, label, defaultSort, columns }, { hidesOtherUsers, total }) {
  const live = useApi("traffic/rows", { by: path }, listParameters());
  // Quotas delay clients, and no topic.
  const isOfTopics = path === "topics" || path === "partitions";
  const rates = RATES.filter(([key]) => key !== "throttleMs" || !isOfTopics);
  return pagedList(live, {
    label: label.toLowerCase(),
    keyOf: ({ broker, shard, topic, partition, user, clientId }) =>
      JSON.stringify(topic === undefined ? [broker, shard, user, clientId] : [topic, partition]),
    defaultSort,
    filters:
      (parameter("sort") || defaultSort) === "rank" &&
      muted("Ordered by bytes and requests together"),
    note:
      hidesOtherUsers &&
      (path === "clients" || path === "users") &&
      remark(
        "Other users and their client ids are hidden, since no ACL allows you to describe the cluster.",
      ),
    empty: total
      ? emptyState(
          "traffic",
          "No traffic",
          `None of the ${label.toLowerCase()} that you may see has had any.`,
        )
      : emptyState("traffic", "Not known", "No broker has reported its traffic."),
    columns: [...columns, ...rates.map((rate) => rateColumn(rate, live.data?.items ?? []))],
  });
}

/**
 * @param {(typeof RATES)[number]} rate
 * @param {TrafficRowJson[]} rows The largest of their bytes in fills the meter.
 * @returns {Column}
 */
function rateColumn([key, title, format], rows) {
  const largest = Math.max(...rows.map((row) => row[key]));
  const cell = (/** @type {TrafficRowJson} */ row) => {
    const text = row[key] > 0 ? format(row[key]) : muted();
    if (key === "bytesIn" && largest > 0)
      return h("span.with-meter", {}, text, meter(row[key] / largest));
    if (key === "throttleMs" && row[key] > 0)
      return h("a.badge.warn", { href: link(["quotas"]), title: "Show the quotas" }, text);
    return key === "errors" && row[key] > 0 ? h("span.badge.warn", {}, text) : text;
  };
  return { title, sort: key, kind: "number", cell };
}

/**
 * @param {string} title
 * @param {Column["cell"]} cell
 * @returns {Column}
 */
function nameColumn(title, cell) {
  return { title, sort: "name", kind: "name", cell };
}

/**
 * @param {TrafficRowJson} row
 * @param {string} text
 */
function brokerLink({ broker = 0 }, text) {
  return h("a.name", { href: link(["brokers", broker, "traffic"]) }, text);
}

/** @param {string | undefined} name That of a client or a user. */
function nameText(name) {
  return name || muted(name === undefined ? "(others)" : "(empty name)");
}
