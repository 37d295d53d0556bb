// Every change that the console offers, while another client changes the cluster under its form,
// and with a response that is lost.

import assert from "node:assert/strict";
import {
  browserTest,
  click,
  columnBegins,
  consoleUrl,
  open,
  page,
  screenshot,
  shows,
  step,
} from "./chromium.js";

const form = page.getByRole("dialog");
let nameCount = 0;

/**
 * Each opens and fills a form for the topic and the group with this name, and returns its button.
 * @satisfies {Record<string, (name: string) => Promise<string>>}
 */
const FORMS = {
  "topics/create": async (name) => {
    await open("/topics");
    await click("Create topic");
    await form.getByLabel("Name").fill(`${name}-new`);
    await form.getByLabel("Partitions").fill("3");
    return "Create";
  },
  "topic/delete": async (name) => {
    await open(`/topics/${name}/partitions`, "in sync");
    await click("Delete");
    await form.getByLabel("Type its name").fill(name);
    return "Delete the topic";
  },
  "topic/add-partitions": async (name) => {
    await open(`/topics/${name}/partitions`, "in sync");
    await click("Add partitions");
    await form.getByLabel("New number").fill("5");
    return "Add partitions";
  },
  "topic/alter-configs": async (name) => {
    await open(`/topics/${name}/settings`, "retention.ms");
    await click("Change retention.ms");
    await form.getByLabel("retention.ms").fill("3600000");
    return "Save";
  },
  "topic/produce": async (name) => {
    await open(`/topics/${name}/partitions`, "in sync");
    await click("Produce a record");
    await form.getByLabel("Value", { exact: true }).fill("old");
    return "Produce";
  },
  "group/commit-offsets": async (name) => {
    await open(`/groups/${name}`, "not assigned");
    await click("Reset offsets");
    await form.getByLabel("Move to").selectOption("The end");
    await click("Preview");
    await columnBegins("new offsets", "New offset", ["10"]);
    return "Reset 1 partition";
  },
  "group/delete": async (name) => {
    await open(`/groups/${name}`, "not assigned");
    await click("Delete");
    return "Delete the group";
  },
};

/** @type {[route: keyof typeof FORMS, stepOfOther: string, reason: string][]} `@` is the name. */
const REFUSALS = [
  ["topics/create", "create @-new", "already exists"],
  ["topic/delete", "recreate @", "deleted and created again"],
  ["topic/add-partitions", "recreate @", "deleted and created again"],
  ["topic/add-partitions", "topics --alter --topic @ --partitions 3", "grown to 3 partitions"],
  ["topic/alter-configs", "recreate @", "deleted and created again"],
  [
    "topic/alter-configs",
    "configs --alter --topic @ --add-config retention.ms=-1",
    'changed to "-1"',
  ],
  ["topic/produce", "recreate @", "deleted and created again"],
  ["group/commit-offsets", "recreate @", "deleted and created again"],
  ["group/commit-offsets", "commit @ @ 7", "offset in partition 0 has changed"],
  ["group/commit-offsets", "join @ @", "has members"],
  ["group/delete", "commit @ @ 7", "offsets have changed"],
  ["group/delete", "join @ @", "has members"],
];

if (process.argv[3] === "share") {
  REFUSALS.push(
    ["group/commit-offsets", "share-commit @ @ 7", "offset in partition 0 has changed"],
    ["group/commit-offsets", "share-join @ @", "has members"],
    ["group/delete", "share-commit @ @ 7", "offsets have changed"],
    ["group/delete", "share-join @ @", "has members"],
  );
}

/** Creates a topic with ten records, and a group of the same name at its offset 2. */
async function prepare(commit = "commit") {
  const name = `n${++nameCount}`;
  await step(`create ${name}`, `produce ${name} 10 old`, `${commit} ${name} ${name} 2`);
  return name;
}

/**
 * All that the changes can affect.
 * @param {string} name
 */
function stateOf(name) {
  const columns = [
    [`topic/partitions?topic=${name}`, "endOffset"],
    [`topic/partitions?topic=${name}-new`, "endOffset"],
    [`topic/configs?topic=${name}&changed=true`, "value"],
    [`group/offsets?group=${name}`, "committedOffset"],
  ];
  return Promise.all(
    columns.map(async ([route, member]) => {
      const get = async () => (await page.request.get(`${consoleUrl}api/${route}`)).json();
      let list = await get();
      // In a cluster the leader of a new partition may learn of it after this node.
      for (let asked = 1; list.warnings?.length && asked < 1000; asked++) list = await get();
      const { items = [] } = list;
      return items.flatMap((/** @type {Record<string, unknown>} */ it) => it[member] ?? []);
    }),
  );
}

for (const [route, stepOfOther, reason] of REFUSALS) {
  browserTest(`${route} changes nothing after ${stepOfOther}`, async () => {
    const name = await prepare(stepOfOther.startsWith("share-") ? "share-commit" : "commit");
    const action = await FORMS[route](name);
    await step(stepOfOther.replaceAll("@", name));
    const before = await stateOf(name);
    await click(action);
    await shows(reason, "Nothing was changed.");
    assert.deepEqual(await stateOf(name), before);
    await click("Cancel");
  });
}

browserTest(
  "a reset commits the shown offsets, although records and partitions were added",
  async () => {
    const name = await prepare();
    const action = await FORMS["group/commit-offsets"](name);
    await step(`produce ${name} 600 new`, `topics --alter --topic ${name} --partitions 2`);
    await click(action);
    await columnBegins("offsets", "Committed", ["10", "–"]);
    await shows("Lag 600");
  },
);

browserTest("a reset to an offset that has been deleted since changes nothing", async () => {
  const name = await prepare();
  const action = await FORMS["group/commit-offsets"](name);
  await step(`produce ${name} 10 new`, `trim ${name} 15`);
  await click(action);
  await shows("Partition 0 has lost its offset 10", "Nothing was changed.");
  await screenshot("reset-refused");
  await click("Preview");
  await columnBegins("new offsets", "Committed", ["2"]);
});

for (const [route, fill] of Object.entries(FORMS)) {
  browserTest(`${route} without a response is unknown, and is looked up`, async () => {
    await page.goto("about:blank");
    const name = await prepare();
    const [action, before] = [await fill(name), await stateOf(name)];
    await page.route(`**/api/${route}`, (held) => held.abort("timedout"), { times: 1 });
    const [request] = await Promise.all([page.waitForRequest(`**/api/${route}`), click(action)]);
    await shows("the outcome is unknown", "does not show the change so far");
    await screenshot("unknown-outcome-pending");
    assert.deepEqual(await stateOf(name), before);
    // The request arrives late.
    const late = await page.request.post(request.url(), {
      headers: { "X-Chiplog-Console": "1" },
      data: request.postData(),
    });
    assert(late.ok(), await late.text());
    await shows("the cluster now shows the change");
    await click("Dismiss");
  });
}

/** @type {[route: keyof typeof FORMS, stepsOfOther: string[], reason: string][]} */
const SIMILAR_CHANGES = [
  ["topics/create", ["create @-new"], "Another topic has the name"],
  [
    "topic/alter-configs",
    ["recreate @", "configs --alter --topic @ --add-config retention.ms=3600000"],
    "deleted and created again",
  ],
];

for (const [route, stepsOfOther, reason] of SIMILAR_CHANGES) {
  browserTest(`${route} without a response is not confirmed by another topic`, async () => {
    await page.goto("about:blank");
    const name = await prepare();
    const action = await FORMS[route](name);
    await page.route(`**/api/${route}`, (held) => held.abort("timedout"), { times: 1 });
    await click(action);
    await shows("the outcome is unknown", "does not show the change so far");
    await step(...stepsOfOther.map((it) => it.replaceAll("@", name)));
    await shows("the outcome is unknown", reason);
    await click("Dismiss");
  });
}

browserTest("a topic that is replaced while the request is on its way gets no record", async () => {
  const name = await prepare();
  const action = await FORMS["topic/produce"](name);
  await page.route(
    "**/api/topic/produce",
    (route) => step(`recreate ${name}`).then(() => route.continue()),
    { times: 1 },
  );
  await click(action);
  await shows("deleted and created again", "Nothing was changed.");
  await click("Cancel");
});

browserTest("a record whose request the browser repeats is produced once", async () => {
  await page.goto("about:blank");
  const name = await prepare();
  const action = await FORMS["topic/produce"](name);
  await page.route("**/api/topic/produce", (route) => route.fetch().then(() => route.continue()), {
    times: 1,
  });
  await Promise.all([page.waitForResponse("**/api/topic/produce"), click(action)]);
  assert.deepEqual((await stateOf(name))[0], ["11"]);
  await shows("Offset 10 of partition 0 has this key and value");
  await click("Dismiss");
});

browserTest("a number that is too large is refused with its field and its range", async () => {
  const name = await prepare();
  for (const [route, label, value, message] of /** @type {const} */ ([
    [
      "topics/create",
      "Partitions",
      "3000000000",
      "partitions must be a whole number from 1 to 2147483647",
    ],
    [
      "topics/create",
      "Replication factor",
      "40000",
      "factor must be a whole number from 1 to 32767",
    ],
    [
      "topic/add-partitions",
      "New number",
      "1e30",
      "partitions must be a whole number from 1 to 2147483647",
    ],
  ])) {
    const action = await FORMS[route](name);
    await form.getByLabel(label).fill(value);
    await click(action);
    await shows(message);
    await click("Cancel");
  }
});
