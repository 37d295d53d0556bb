// A node with 10,000 partitions and 1,000 groups. Prints how long each page takes in a tab that
// loads the console for it, from the start of the navigation until its data is shown.

import { browserTest, open, page } from "./chromium.js";

const PAGES = [
  ["/", /10,0\d\d partitions.*topic-.*group-/],
  ["/metrics", "Connections"],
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

for (const [address, text] of PAGES) {
  browserTest(`${address} appears`, async () => {
    await page.goto("about:blank");
    await open(String(address), text);
    const ms = await page.evaluate(() => performance.now());
    console.log(`${ms.toFixed(0).padStart(6)} ms  ${address}`);
  });
}
