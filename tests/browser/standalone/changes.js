// The forms that change the node.

import assert from "node:assert/strict";
import {
  browserTest,
  click,
  columnBegins,
  open,
  page,
  press,
  produce,
  shows,
} from "../chromium.js";

const form = page.getByRole("dialog");

browserTest("a topic is created, changed, written to and deleted", async () => {
  await open("/topics", "1–3 of 3");
  await click("Create topic");
  await form.getByLabel("Name").fill("made");
  await form.getByLabel("Settings").fill("retention.ms=soon");
  await click("Create");
  assert.match(await form.getByRole("alert").innerText(), /soon/);
  await form.getByLabel("Settings").fill(" retention.ms = 86400000\n\n");
  await click("Create");
  await shows("Retention 1 d");
  await click("Add partitions");
  await press("Enter");
  await shows("Partitions 2");
  await click("Produce a record");
  await form.getByLabel("Key").fill("greeting");
  await form.getByLabel("Value", { exact: true }).fill("grüß dich");
  await click("Produce");

  await columnBegins("records", "Value", ["grüß dich"]);
  await open("/topics/made/settings", "This topic");
  await click("Change retention.ms");
  await form.getByLabel("Use the broker’s value instead").check();
  await click("Save");
  await shows("Retention 7 d");
  await click("Delete");
  await form.getByLabel("Type its name").fill("other");
  await press("Enter");
  await shows("The name is not made.");
  await form.getByLabel("Type its name").fill("made");
  await press("Enter");
  await shows("1–3 of 3");
});

browserTest("a row keeps the focus when live lag moves it", async () => {
  await open("/groups/billing/offsets?sort=lag&order=desc", "Lag 30");
  await columnBegins("offsets", "Lag", ["20", "10"]);
  await page.getByLabel("offsets", { exact: true }).getByRole("row").nth(1).focus();
  const focused = await page.evaluateHandle(() => document.activeElement);
  for (let count = 0; count < 11; count++) await produce("orders", 1, "late");
  await columnBegins("offsets", "Lag", ["21", "20"]);
  assert(
    await focused.evaluate(
      (row) => row === document.activeElement && row?.previousSibling !== null,
    ),
  );
});

browserTest("offsets are reset after a preview, and a group is deleted", async () => {
  await click("Reset offsets");
  await click("Preview");
  await columnBegins("new offsets", "Committed", ["40", "50"]);
  await form.getByLabel("Move to").selectOption("An offset");
  await form.getByRole("textbox", { name: "Offset" }).fill("5");
  await click("Preview");
  await columnBegins("new offsets", "New offset", ["5", "5"]);
  await click("Reset 2 partitions");
  await columnBegins("offsets", "Committed", ["5", "5"]);
  await click("Delete");
  await click("Delete the group");
  await shows("Groups", "1–2 of 2", "Coordinator Members");
});
