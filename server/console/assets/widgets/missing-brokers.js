// Names the brokers whose share is missing from the rates on a page.

import { h } from "../dom.js";
import { ranges } from "../format.js";
import { icon } from "./icons.js";

/** @type {Record<MissingBrokerJson["cause"], [one: string, several: string]>} */
const CAUSES = {
  unsupported: ["is Kafka’s or an older chiplog", "are Kafka’s or an older chiplog"],
  starting: ["has just started", "have just started"],
  noResponse: ["does not respond", "do not respond"],
};

/**
 * @param {ReportedJson | undefined} data
 * @param {string} [ofWhat] The figures that lack the share, if the page has others.
 */
export function missingBrokers(data, ofWhat) {
  const missing = data?.missing ?? [];
  const sentences = [...Map.groupBy(missing, ({ cause }) => cause)].map(([cause, brokers]) => {
    const ids = ranges(brokers.map(({ broker }) => broker));
    const [one, several] = CAUSES[cause];
    const start =
      brokers.length === 1 ? `Broker ${ids} ${one}, so its` : `Brokers ${ids} ${several}, so their`;
    const errors = brokers.flatMap(({ broker, error }) =>
      error ? `Broker ${broker}: ${error}` : [],
    );
    return h(
      "span",
      { title: errors.join("\n") || false },
      `${start} share ${ofWhat ? `${ofWhat} ` : ""}is missing. `,
    );
  });
  return missing.length > 0 && remark(sentences, "warn");
}

/**
 * A line about the figures beside it. It is quieter than a banner, since it may stay for weeks.
 * @param {View} text
 * @param {"warn"} [tone]
 */
export function remark(text, tone) {
  return h("p.remark", { class: tone }, icon(tone ? "warning" : "info"), h("span", {}, text));
}
