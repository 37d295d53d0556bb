// A node with 10,000 partitions and 1,000 groups. Prints how long it takes until each page shows
// its data: once with the loading of the console, and once from another page.

import { browserTest, open, page } from "./chromium.js";

const PAGES = [
  ["/", /10,0\d\d partitions.*topic-.*group-/],
  ["/metrics", "Connections"],
  ["/traffic/shards", "shard 0"],
  ["/brokers", "In sync"],
  ["/brokers/0", "Online"],
  ["/topics", "1–50 of 901"],
  ["/topics?sort=lag&order=desc", "1–50 of 901"],
  ["/topics?q=topic-89", "1–10 of 10"],
  ["/topics/wide/records", "1 record"],
  ["/topics/wide/partitions", "1–50 of 1,000"],
  ["/topics/topic-000/groups", "1–2 of 2"],
  ["/groups", "1–50 of 1,000"],
  ["/groups?sort=lag&order=desc&page=20", "951–1,000 of 1,000"],
  ["/groups/wide", "1–50 of 1,000"],
  ["/reassignments", "No replica is moving"],
];

const clockMs = () => page.evaluate(() => performance.now());

for (const [address, text] of PAGES) {
  browserTest(`${address} appears`, async () => {
    await page.goto("about:blank");
    await open(String(address), text);
    const loadMs = await clockMs();
    await open("/nothing", "This page does not exist");
    const beginMs = await clockMs();
    await open(String(address), text);
    const linkMs = (await clockMs()) - beginMs;
    console.log(
      `${address}: ${loadMs.toFixed(0)} ms with the console's files, ${linkMs.toFixed(0)} ms from another page`,
    );
  });
}
