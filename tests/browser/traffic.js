// Three brokers. A client with a hostile id writes much to `orders` on broker 2, and little to
// `clicks` on broker 3. The group `stuck` has not read the first record of `orders`.

import assert from "node:assert/strict";
import {
  browserTest,
  click,
  columnBegins,
  HOSTILE_NAME,
  open,
  page,
  press,
  screenshot,
  shows,
  step,
} from "./chromium.js";

const RATE = /[\d.,]+ KiB\/s/.source;
const MISSING = "Broker 3 does not respond, so its share";

browserTest("the heaviest client is first, and its id stays text", async () => {
  await open("/", "Cluster with ZooKeeper");
  await press("g", "f");
  await page.getByRole("link", { name: "Client ids" }).click();
  await columnBegins("client ids", "Client id", [HOSTILE_NAME]);
  await shows(new RegExp(`> ANONYMOUS ${RATE}`));
  assert.equal(await page.locator("main img").count(), 0);
  await screenshot("traffic-clients");
  await page.getByLabel("Search client ids").fill("onerror");
  await shows("1–1 of 1");
});

browserTest("the tables can be sorted, and lead to the other pages", async () => {
  await open("/traffic/topics");
  await columnBegins("topics", "Topic", ["orders", "clicks"]);
  await click("Topic");
  await columnBegins("topics", "Topic", ["clicks", "orders"]);
  await page.getByRole("link", { name: "orders" }).click();
  await shows(new RegExp(`Throughput In ${RATE}`));
  await page.getByRole("link", { name: "Traffic by partition" }).click();
  await shows(new RegExp(`orders 0 2 \\d+ ${RATE}`), "1–1 of 1");
  await open("/traffic/brokers", "1–3 of 3");
  await click("In");
  await columnBegins("brokers", "Broker", ["Broker 2", "Broker 3", "Broker 1"]);
  await page.getByRole("link", { name: "Broker 1" }).click();
  await shows("Throughput In 0 B/s", "Produce latency Median");
  await page.getByRole("link", { name: "Traffic by shard" }).click();
  await columnBegins("shards", "Shard", ["Broker 1, shard 0"]);
  await open("/traffic/users");
  await page.getByRole("link", { name: "ANONYMOUS" }).click();
  await columnBegins("client ids", "Client id", [HOSTILE_NAME]);
});

browserTest("the overview has the last hour of all brokers", async () => {
  await open("/", new RegExp(`Throughput In ${RATE}`), "Produce latency, slowest broker");
  await columnBegins("busiest topics", "Topic", ["orders", "clicks"]);
  await page.getByRole("button", { name: "60 min", pressed: true }).waitFor();
});

browserTest("a stuck group has its lag in time, and does not catch up", async () => {
  await open("/groups", /stuck .* at least \d+ s [1-9][\d.]*\/s 0\/s not at this rate/);
  await screenshot("groups-progress");
  await page.getByRole("link", { name: "stuck" }).click();
  await shows(
    /Time lag at least \d+ s/,
    /Written [1-9]/,
    "Read 0/s",
    "Catches up not at this rate",
  );
  await screenshot("group-progress");
});

browserTest("each place names a broker that is down", async () => {
  await step("stop");
  for (const address of ["/traffic", "/topics", "/topics/orders/traffic", "/groups", "/metrics"]) {
    await open("/nothing", "This page does not exist");
    await open(address, MISSING);
  }
  await open("/brokers/3/traffic", "No plots", MISSING);
  await open("/", new RegExp(`${MISSING}.*Busiest topics.*${MISSING}`));
  await screenshot("traffic-missing");
});

browserTest("open plots say which points a restarted broker lacks", async () => {
  await step("start");
  await page.getByText(MISSING).first().waitFor({ state: "detached" });
  await shows(/Until \d\d:\d\d:\d\d the plots lack the share of (1 broker|up to 2 brokers)/);
});
