// The first page: whether the cluster is healthy, its traffic, and where to look next.

import { link } from "../address.js";
import { h } from "../dom.js";
import { bytes, bytesPerSecond, count, plural } from "../format.js";
import { health, uncheckedText } from "../health.js";
import { useApi } from "../live-data.js";
import { lagColumn, nameColumn, partitionColumns, partitionKey } from "../widgets/columns.js";
import { badge, card, figureRow, meter, muted, pageHeader } from "../widgets/figures.js";
import { faultLines } from "../widgets/health-banner.js";
import { historyPlots, rangeChoice } from "../widgets/history-plots.js";
import { missingBrokers } from "../widgets/missing-brokers.js";
import { banner, command, whenLoaded } from "../widgets/states.js";
import { table } from "../widgets/table.js";
import { groupState, noGroups } from "./groups.js";
import { noTopics } from "./topics.js";

const TOP_ROWS = 5;
const PROBLEM_TOPICS = link(["topics"], { problems: "true", internal: "true" });
const MODE_NAMES = {
  standalone: "Standalone node",
  zookeeper: "Cluster with ZooKeeper",
  kraft: "Cluster with KRaft controllers",
};

/** @returns {PageView} */
export function overviewPage() {
  const live = useApi("cluster");
  // These are asked for at once, not after the cluster's response.
  const plots = historyPlots([["throughput", "records", "produceLatency"]]);
  const lists = h("div.columns", {}, busiestTopics(), laggingGroups());
  const content = whenLoaded(live, (cluster) => [
    pageHeader("Overview", {
      badges: problems(cluster).length + faultLines().length === 0 && badge("Healthy", "good"),
      note: [
        MODE_NAMES[cluster.mode],
        cluster.mode !== "standalone" && `, as node ${cluster.nodeId} sees it`,
        cluster.clusterId && [" · ", h("code", {}, cluster.clusterId)],
      ],
    }),
    problemBanner(cluster),
    uncheckedText() !== "" && banner("accent", uncheckedText()),
    balancerBanner(),
    clusterFigures(cluster),
    setAside(cluster),
    h("div.section-header", {}, h("h2", {}, "Traffic"), rangeChoice()),
    plots,
    lists,
  ]);
  return { trail: [{ label: "Overview" }], content };
}

function balancerBanner() {
  const balancer = health().faults?.balancer;
  const text = `The balancer ${balancer?.text}.`;
  return balancer && banner(balancer.needsOperator ? "warn" : "accent", text);
}

/** @param {ClusterJson} cluster */
function problems({ brokersDown, offline, underMinIsr, underReplicated, hasHiddenProblems }) {
  const down = Math.max(brokersDown, health().faults?.down.length ?? 0);
  /** @type {(number: number, noun: string, state: string, href: string) => View} */
  const line = (number, noun, state, href) =>
    number > 0 &&
    h("a", { href }, `${plural(number, noun)} ${number === 1 ? "is" : "are"} ${state}`);
  return [
    line(down, "broker", "down", link(["brokers"])),
    line(offline, "partition", "offline", PROBLEM_TOPICS),
    line(underMinIsr, "partition", "below min.insync.replicas", PROBLEM_TOPICS),
    line(underReplicated, "partition", "under-replicated", PROBLEM_TOPICS),
    hasHiddenProblems && "Partitions that you may not describe are offline or under-replicated",
  ].filter(Boolean);
}

/** @param {ClusterJson} cluster */
function problemBanner(cluster) {
  const lines = problems(cluster);
  const rejectsWrites = cluster.offline + cluster.underMinIsr > 0;
  return (
    lines.length > 0 &&
    banner(
      rejectsWrites ? "bad" : "warn",
      lines.map((line) => [line, ". "]),
    )
  );
}

/** @param {ClusterJson} cluster */
function clusterFigures(cluster) {
  const { brokersDown, controllerId, underReplicated, offline } = cluster;
  const silent = health().faults?.silent.length ?? 0;
  return figureRow([
    {
      label: "Brokers",
      value: count(cluster.brokers),
      tone: brokersDown + silent > 0 && "warn",
      href: link(["brokers"]),
      note:
        silent > 0
          ? `${silent} not responding`
          : brokersDown > 0
            ? `${brokersDown} down`
            : controllerId === null
              ? "no controller"
              : `controller is ${controllerId}`,
    },
    {
      label: "Topics",
      value: count(cluster.topics),
      note: plural(cluster.partitions, "partition"),
      href: link(["topics"], { internal: "true" }),
    },
    {
      label: "Under-replicated",
      value: count(underReplicated),
      note: "partitions",
      tone: underReplicated > 0 && "warn",
      href: PROBLEM_TOPICS,
    },
    {
      label: "Offline",
      value: count(offline),
      note: "partitions",
      tone: offline > 0 && "bad",
      href: PROBLEM_TOPICS,
    },
    {
      label: "Size",
      value: bytes(cluster.sizeBytes),
      note: "of all replicas",
      href: link(["topics"], { sort: "size", order: "desc" }),
    },
  ]);
}

/** @param {ClusterJson} cluster */
function setAside({ nodeId, setAside: partitions, setAsideTotal }) {
  return (
    setAsideTotal > 0 &&
    card(
      `Records that node ${nodeId} has set aside`,
      badge(plural(setAsideTotal, "partition"), "warn"),
      table(partitions, {
        label: "records set aside",
        keyOf: partitionKey,
        columns: [
          ...partitionColumns("partitions"),
          {
            title: "Directory",
            kind: "wide",
            cell: ({ path }) => (path === null ? muted() : h("code", {}, path)),
          },
          { title: "Size", kind: "number", cell: ({ sizeBytes }) => bytes(sizeBytes) },
        ],
      }),
      h(
        "footer.pager.muted",
        {},
        "They were cut from the logs and may have been acknowledged. To see which are missing: ",
        command("chiplog segments append-again --bootstrap-server HOST:PORT DIRECTORY"),
      ),
    )
  );
}

function busiestTopics() {
  const { live, linkToAll } = useTopRows("topics", "bytesIn");
  return card(
    "Busiest topics",
    linkToAll,
    missingBrokers(live.data),
    whenLoaded(live, ({ items }) =>
      topTable("busiest topics", items, noTopics, [
        nameColumn("Topic", "topics"),
        { title: "Size", kind: "number", cell: ({ sizeBytes }) => bytes(sizeBytes) },
        {
          title: "In",
          kind: "number",
          cell: ({ bytesIn }) =>
            h(
              "span.with-meter",
              {},
              bytesPerSecond(bytesIn),
              meter(Number(bytesIn) / Number(items[0].bytesIn)),
            ),
        },
      ]),
    ),
  );
}

function laggingGroups() {
  const { live, linkToAll } = useTopRows("groups", "lag");
  return card(
    "Groups with the most lag",
    linkToAll,
    whenLoaded(live, ({ items }) =>
      topTable("groups with the most lag", items, noGroups, [
        nameColumn("Group", "groups"),
        { title: "State", cell: groupState },
        lagColumn(items),
      ]),
    ),
  );
}

/**
 * @template {"topics" | "groups"} Section
 * @param {Section} section
 * @param {string} sort
 */
function useTopRows(section, sort) {
  const order = { sort, order: "desc" };
  return {
    live: useApi(section, { ...order, size: TOP_ROWS }),
    linkToAll: h("a", { href: link([section], order) }, `All ${section}`),
  };
}

/**
 * @template {{ name: string }} Row
 * @param {string} label
 * @param {Row[]} rows
 * @param {() => View} empty
 * @param {TableColumn<NoInfer<Row>>[]} columns
 */
function topTable(label, rows, empty, columns) {
  return rows.length === 0 ? empty() : table(rows, { label, keyOf: ({ name }) => name, columns });
}
