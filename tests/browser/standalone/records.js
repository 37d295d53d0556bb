// Reading, searching and showing records.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import {
  browserTest,
  click,
  columnBegins,
  consoleUrl,
  HOSTILE_NAME,
  open,
  page,
  produce,
  shows,
} from "../chromium.js";

const value = page.getByRole("region", { name: "Value" });

browserTest("records are read from the newest, the oldest, an offset or a time", async () => {
  await open("/topics/orders", "50 records");
  await columnBegins("records", "Key", ["order-119", "order-118"]);
  await click("Older records");
  await shows("100 records");
  await click("Older records");
  await shows("120 records", "order-0 ");
  await page.getByLabel("Start").selectOption("Oldest first");
  await columnBegins("records", "Key", ["order-0", "order-1"]);
  await open("/groups/billing", "not assigned");
  await page.getByRole("link", { name: "50", exact: true }).click();
  await columnBegins("records", "Key", ["order-101", "order-103"]);
  await open("/topics/orders/records", "50 records");
  await page.getByLabel("Start").selectOption("From a time");
  await page.getByLabel("Local time").fill("2024-01-01T01:00");
  await columnBegins("records", "Time", ["2024-01-01 01:00:00.000", "2024-01-01 01:01:00.000"]);
});

browserTest("a search marks its match, and its result can be downloaded", async () => {
  await open("/topics/orders/records", "50 records");
  await page.getByLabel("Search records").fill("refund");
  await shows("1 record · searched 120");
  assert.equal(await page.locator("mark").innerText(), "Refund");
  const [download] = await Promise.all([
    page.waitForEvent("download"),
    click("Download this list as JSON lines"),
  ]);
  assert.equal(JSON.parse(await readFile(await download.path(), "utf8")).key.data, "order-7");
  await page.getByLabel("Search in").selectOption("In keys");
  await shows("No record matches");
});

browserTest("a key, a value and a header stay text", async () => {
  await open("/topics/unusual/records?from=oldest&q=onerror", "1 record");
  await page.getByRole("cell", { name: HOSTILE_NAME }).first().click();
  await shows("Partition 0, offset 0", "Headers 1");
  const parts = page.locator(".record-panel").locator("pre, .headers > *");
  assert.deepEqual(await parts.allInnerTexts(), Array(4).fill(HOSTILE_NAME));
  assert.equal(await page.locator("main img").count(), 0);
});

browserTest("values are shown as they are", async () => {
  await open(
    "/topics/unusual/records?record=0-1",
    "offset 1",
    "Headers none",
    "deleted null",
    "report\\u202efdp.exe",
  );
  assert.equal(
    await value.locator("pre").innerText(),
    '{\n  "id": 9007199254740993,\n  "2": [],\n  "1": "a,\\"}"\n}',
  );
  await Promise.all([shows("Copied the value."), click("Copy the value")]);
  assert.equal(
    await page.evaluate(() => navigator.clipboard.readText()),
    '{"id":9007199254740993,"2":[],"1":"a,\\"}"}',
  );
  await open("/topics/unusual/records?record=0-2", "0000 00 ff 41 42 ..AB");
  await open("/topics/unusual/records?record=0-5", "offset 5", "Value 5.86 KiB");
  assert((await value.locator("pre").innerText()).length < 250_000, "the indentation is limited");
});

browserTest("indenting mutated JSON changes nothing but blanks between tokens", async () => {
  const { validCount, changed } = await page.evaluate(async (module) => {
    /** @type {typeof import("../../../server/console/assets/records/content.js")} */
    const { indentedJson, isJson } = await import(module);
    /** @type {(view: View) => string} */
    const text = (view) =>
      Array.isArray(view)
        ? view.map(text).join("")
        : view && typeof view === "object"
          ? text(view.children)
          : String(view);
    const withoutBlanks = (/** @type {string} */ json) =>
      json.replace(/("(?:\\.|[^"\\])*")|\s/g, "$1");
    const alphabet = ' \n"\\{}[]:,1e-\u00a0\u2028';
    let [seed, validCount] = [1, 0];
    const below = (/** @type {number} */ end) => (seed = (seed * 48271) % 2147483647) % end;
    for (let round = 0; round < 20_000; round++) {
      const characters = [...'{"a":[1,-2e3,{},[],{"b\\"":"c\\\\"}],"d":null,"e":" x:, "}'];
      for (let count = below(3); count >= 0; count--)
        characters.splice(below(characters.length), below(2), alphabet[below(alphabet.length)]);
      const data = characters.join("");
      if (!isJson({ encoding: "text", data, size: data.length, isTruncated: false })) continue;
      validCount++;
      if (withoutBlanks(text(indentedJson(data))) !== withoutBlanks(data))
        return { validCount, changed: data };
    }
    return { validCount, changed: null };
  }, `${consoleUrl}assets/records/content.js`);
  assert.equal(changed, null);
  assert(validCount > 1000, `only ${validCount} mutations were JSON`);
});

browserTest("the live tail keeps focus and selection", async () => {
  await open("/topics/unusual/records", "6 records");
  await click("Live tail");
  await shows("Following new records");
  await page.getByText("deleted", { exact: true }).evaluate((key) => {
    key.closest("tr")?.focus();
    getSelection()?.selectAllChildren(key);
  });
  await produce("unusual", 0, "first");
  await produce("unusual", 0, "second");
  await columnBegins("records", "Value", ["second", "first"]);
  await shows("8 records");
  assert.equal(await page.evaluate(() => getSelection()?.toString()), "deleted");
  assert.match(await page.locator(":focus").innerText(), /deleted/);
});
