// The page of `chiplog bench report` for a comparison of `old` and `new`, beside a run whose texts are markup.

import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { browserTest, columnBegins, open, page, press, screenshot, shows } from "./chromium.js";

const [hostileName, plotDirectory] = process.argv.slice(2);
const percentiles = page.locator("figure", { hasText: "Publish latency by percentile" });

browserTest("runs stand side by side, and their texts stay text", async () => {
  await open("", "new ÷ old", "too few rounds", `The run failed: ${hostileName}`);
  assert.equal(await page.title(), "orders · chiplog bench");
  await columnBegins("Records, warm-up included", "old", ["400", "400", "0"]);
  await columnBegins("Records, warm-up included", hostileName, ["500", "500", "0"]);
  await columnBegins("Errors, retried ones included", hostileName, ["7"]);
  assert.equal(await page.locator("img").count(), 0);
  for (const title of ["Produced", "Consumed", "End-to-end latency by percentile"]) {
    const lines = page.getByRole("img", { name: title, exact: true }).locator(".line");
    const colours = await lines.evaluateAll((all) => all.map((it) => getComputedStyle(it).stroke));
    assert.equal(new Set(colours).size, 3, title);
  }
});

browserTest("the pointer and the keyboard show the figures of the tables", async () => {
  const table = page.getByRole("table", { name: "Publish latency, ms" });
  /** @param {string} row */
  const assertLegendHas = async (row) => {
    const header = page.getByRole("rowheader", { name: row, exact: true });
    const cells = await table.locator("tr", { has: header }).locator("td").allTextContents();
    const values = await percentiles.locator("li b").allTextContents();
    assert.equal(values.at(-1), `${cells[2]} ms`);
  };
  await percentiles.getByRole("img").getByText("90%", { exact: true }).hover();
  assert.equal(await percentiles.locator("output").textContent(), "90%");
  await assertLegendHas("p90");
  await page.mouse.move(0, 0);
  await percentiles.getByRole("img").focus();
  await press("End");
  await assertLegendHas("max");
  await press("Tab");
  assert.equal(await percentiles.locator("output").textContent(), "");
});

browserTest("each search is a curve, whose values name their own rates", async () => {
  for (const percentile of ["p50", "p99", "p99.9"]) {
    const plot = page.getByRole("img", { name: `Publish latency ${percentile} by rate` });
    assert.equal(await plot.locator(".line").count(), 2);
    assert.equal(await plot.getByText("limit 8 ms").count(), percentile === "p99" ? 1 : 0);
  }
  const figure = page.locator("figure", { hasText: "Publish latency p99 by rate" });
  await figure.getByRole("img").focus();
  await press("End");
  assert.equal(await figure.locator("output").textContent(), "700 records/s");
  const values = await figure.locator("li b").allTextContents();
  assert.deepEqual(values, ["6.00 ms at 600 records/s", "7.00 ms"]);
});

browserTest("it follows the theme, and fits a phone", async () => {
  const backgrounds = new Set();
  for (const colorScheme of /** @type {const} */ (["light", "dark"])) {
    await page.emulateMedia({ colorScheme });
    await page.evaluate(() => scrollTo(0, 0));
    backgrounds.add(await page.evaluate(() => getComputedStyle(document.body).backgroundColor));
    await screenshot(`bench-${colorScheme}`);
  }
  assert.equal(backgrounds.size, 2);
  await page.setViewportSize({ width: 375, height: 800 });
  await shows("Comparison");
  assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
  await screenshot("bench-phone");
});

browserTest("each plot is a valid image", async () => {
  const files = readdirSync(plotDirectory);
  assert(files.includes("comparison.svg") && files.includes("produced.svg"), files.join());
  const viewer = await page.context().browser()?.newPage();
  assert(viewer);
  for (const file of files) {
    await viewer.goto(pathToFileURL(join(plotDirectory, file)).href);
    assert.equal(await viewer.locator("parsererror").count(), 0, file);
    assert((await viewer.locator(".line, .bar").count()) >= 2, file);
  }
});
