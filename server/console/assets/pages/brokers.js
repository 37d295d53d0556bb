// The list of brokers with their health.

import { link } from "../address.js";
import { h } from "../dom.js";
import { bytes, percent, plural } from "../format.js";
import { faultAmong, health, isMetadataReliable } from "../health.js";
import { useApi } from "../live-data.js";
import { countColumn } from "../widgets/columns.js";
import { badge, meter, muted, pageHeader, status } from "../widgets/figures.js";
import { emptyState } from "../widgets/states.js";
import { listParameters, pagedList } from "../widgets/table.js";
import { quorumCard } from "./quorum.js";

const DISK_WARNING_RATIO = 0.8;
const DISK_ALARM_RATIO = 0.95;

/** @returns {PageView} */
export function brokersPage() {
  const list = pagedList(useApi("brokers", {}, listParameters()), {
    label: "brokers",
    keyOf: ({ id }) => id,
    defaultSort: "id",
    empty: emptyState("broker", "No broker is registered"),
    columns: [
      {
        title: "Broker",
        sort: "id",
        cell: (broker) =>
          h(
            "span.inline",
            {},
            h("a.name", { href: link(["brokers", broker.id]) }, `Broker ${broker.id}`),
            brokerRoles(broker),
          ),
      },
      {
        title: "Address",
        sort: "host",
        kind: "name",
        cell: (broker) => h("code.clipped", {}, brokerAddress(broker) ?? muted()),
      },
      { title: "Rack", sort: "rack", cell: ({ rack }) => rack ?? muted() },
      { title: "Health", cell: brokerHealth },
      {
        title: "Safe to stop",
        hint: "Whether all its partitions stay writable without it, and the quorum keeps its majority",
        cell: (broker) => {
          const { answer, tone } = stopVerdict(broker);
          return broker.isUp ? status(answer, tone) : muted();
        },
      },
      countColumn("Leaders", "leaders"),
      countColumn("Replicas", "replicas"),
      { title: "Size", sort: "size", kind: "number", cell: ({ sizeBytes }) => bytes(sizeBytes) },
      { title: "Fullest disk", kind: "number", cell: ({ logDirs }) => diskUse(logDirs) },
    ],
  });
  return { trail: [{ label: "Brokers" }], content: [pageHeader("Brokers"), list, quorumCard()] };
}

/** @param {BrokerJson} broker */
export function brokerAddress({ host, port }) {
  return host === null ? null : `${host.includes(":") ? `[${host}]` : host}:${port}`;
}

/** @param {BrokerJson} broker */
export function brokerRoles({ isController, isThisNode }) {
  return [isController && badge("Controller", "accent"), isThisNode && badge("This node")];
}

/** @param {BrokerJson} broker */
export function brokerHealth({ id, isUp, isInSync, outOfSync, hasOffline }) {
  const fault = isUp ? faultAmong([id])?.label : "Down";
  if (fault) return status(fault, "bad");
  if (hasOffline) return status("Has an offline partition", "warn");
  if (isInSync && health().faults?.awaitedFollowers.includes(id))
    return status("May be behind", "warn");
  return isInSync
    ? status("In sync", "good")
    : status(`${plural(outOfSync, "replica")} out of sync`, "warn");
}

/**
 * @param {BrokerJson} broker
 * @returns {{ answer: string, label: string, tone: import("../widgets/figures.js").StatusTone }}
 */
export function stopVerdict({ id, isSafeToStop }) {
  if (!isSafeToStop || health().faults?.neededVoters.includes(id))
    return { answer: "No", label: "Not safe to stop", tone: "warn" };
  return isMetadataReliable()
    ? { answer: "Yes", label: "Safe to stop", tone: "good" }
    : { answer: "Not known", label: "Not known", tone: "idle" };
}

/**
 * The use of the fullest file system.
 * @param {LogDirectoryJson[]} directories
 */
export function diskUse(directories) {
  const measured = directories.filter(
    ({ totalBytes, usableBytes }) => Number(totalBytes) > 0 && usableBytes !== null,
  );
  if (measured.length === 0) return muted();
  const ratio = Math.max(
    ...measured.map(({ totalBytes, usableBytes }) => 1 - Number(usableBytes) / Number(totalBytes)),
  );
  const tone = ratio >= DISK_ALARM_RATIO ? "bad" : ratio >= DISK_WARNING_RATIO ? "warn" : "accent";
  return h("span.with-meter", {}, percent(ratio), meter(ratio, tone));
}
