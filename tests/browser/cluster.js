// Three brokers in the state that the first argument names. Leaves screenshots of the pages.

import assert from "node:assert/strict";
import { browserTest, open, page, press, screenshot, shows } from "./chromium.js";

const [state, seconds] = process.argv.slice(2);

/** @param {string} name */
async function screenshots(name) {
  for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
    await page.emulateMedia({ colorScheme });
    await page
      .getByRole("button", { name: colorScheme === "dark" ? "Light theme" : "Dark theme" })
      .waitFor();
    await screenshot(`${name}-${colorScheme}`);
  }
}

/** Waits until the node has seen traffic for the time that the second argument names. */
async function waitForHistory() {
  const untilMs = Date.now() + 1000 * Number(seconds);
  await page.waitForResponse(
    async (response) =>
      response.url().includes("api/history") &&
      response.ok() &&
      (await response.json()).times.at(-1) >= untilMs,
    { timeout: 1000 * (Number(seconds) + 60) },
  );
}

if (state === "traffic") {
  browserTest("the overview plots the traffic", async () => {
    await page.setViewportSize({ width: 1440, height: 820 });
    await open("/?minutes=5", "Cluster with ZooKeeper");
    await waitForHistory();
    await shows(
      "Healthy",
      /Throughput In [\d.,]+ KiB\/s/,
      /p99 \d/,
      "page-views",
      "warehouse-export Stable",
    );
    assert.equal(await page.locator(".plot canvas").count(), 3);
    await screenshots("overview");
    await page.locator(".plot canvas").first().hover({ force: true });
    await shows(/Produce latency, slowest broker \d\d:\d\d:\d\d/);
    await page.mouse.move(0, 0);
  });

  browserTest("the pages show three brokers and their clients", async () => {
    await open("/metrics", /Busiest shard [\d.]+%/);
    await screenshots("metrics");
    await open("/traffic/partitions", "page-views");
    await screenshots("traffic");
    await open("/brokers", "zone-3 In sync Yes", "1–3 of 3");
    await screenshots("brokers");
    await open("/topics", "page-views Healthy 12 3");
    await screenshots("topics");
    await open("/topics/orders/partitions", "3 of 3 in sync");
    await screenshots("partitions");
    await open("/topics/orders/records", "50 records");
    await screenshots("records");
    await press("j", "j", "Enter");
    await shows("trace-id");
    await screenshots("record");
    await open("/groups", "1–5 of 5");
    await screenshots("groups");
    await open("/groups/warehouse-export", "warehouse-export-1");
    await page.locator(".plot canvas").waitFor();
    await screenshots("group");
  });
} else if (state === "move") {
  browserTest("a reassignment shows its progress and the time left", async () => {
    await open("/reassignments", "archive 0 1 2", /of 28\.\d MiB [\d.]+%/, /Time left \d/);
    await screenshots("reassignments");
  });
} else {
  assert.equal(state, "fault");
  browserTest("with one broker down, no other is safe to stop", async () => {
    await open("/", "1 broker is down", "partitions are under-replicated");
    await screenshots("overview-with-fault");
    await page.getByRole("link", { name: "1 broker is down" }).click();
    await shows(/Broker 3 .*Down/, "zone-1 In sync No");
    await open("/brokers/1", "Not safe to stop", "orders");
    await screenshots("broker-with-fault");
    await open("/topics/orders/partitions?problems=true", "2 of 3 in sync", "1–6 of 6");
  });
}
