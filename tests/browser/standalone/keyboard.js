// The console without a mouse.

import assert from "node:assert/strict";
import { browserTest, columnBegins, open, page, press, shows } from "../chromium.js";

browserTest("a record is found and opened by keys", async () => {
  await open("/", "Healthy");
  await press("g", "t");
  await shows("1–3 of 3");
  await press("/", "o", "r", "d");
  await shows("1–1 of 1");
  await press("ArrowDown", "Enter");
  await shows("50 records");
  await press("j", "j", "j", "Enter");
  await shows('"order": 117');
  await press("k");
  await shows("Partition 0, offset 59", '"order": 118');
  await press("Escape");
  await page.locator(".record-panel").waitFor({ state: "detached" });
  assert.match(await page.locator(":focus").innerText(), /order-118/);
  await press("5");
  await shows("retention.ms");
  await press("u");
  await shows("1–3 of 3");
});

browserTest("any topic or group is reached by a part of its name", async () => {
  await press("Control+k", "b", "i", "l", "Enter");
  await columnBegins("offsets", "Lag", ["20", "10"]);
  await press("Control+k", "w", "i", "d", "Enter");
  await shows("No records");
  await press("2");
  await shows("1–50 of 60");
  await press("]");
  await shows("51–60 of 60");
});

browserTest("the list of shortcuts returns the focus", async () => {
  await press("j", "?");
  await shows("Keyboard shortcuts", "Live tail of records");
  await press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  assert.match(await page.locator("tr:focus").innerText(), /^50\s/);
});

browserTest("the theme follows the system until another is chosen", async () => {
  const isDark = () =>
    page.evaluate(() => parseInt(getComputedStyle(document.body).backgroundColor.slice(4)) < 128);
  assert.equal(await isDark(), false);
  await page.emulateMedia({ colorScheme: "dark" });
  assert.equal(await isDark(), true);
  await press("t");
  await page.reload();
  await shows("51–60 of 60");
  assert.equal(await isDark(), false);
});
