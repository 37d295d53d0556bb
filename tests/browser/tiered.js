// A tiered topic whose store has failed.

import { browserTest, columnBegins, open, screenshot } from "./chromium.js";

browserTest("a tiered topic shows its tiers, and why a segment is not copied", async () => {
  await open(
    "/topics/t/tiering",
    "Remote size",
    "copying fails",
    "Copying segments of partition 0 fails",
  );
  await columnBegins("partitions", "Local start", ["200"]);
  await columnBegins("partitions", "Waiting", ["1"]);
  await screenshot("tiered");
  await open("/topics", "t Tiering fails", "Tiered storage fails for t");
});
