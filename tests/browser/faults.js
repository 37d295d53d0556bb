// Brokers that break while a page is open. The second argument names the cluster's mode.

import assert from "node:assert/strict";
import { browserTest, click, open, page, press, screenshot, shows, step } from "./chromium.js";

/** The promised 5 s are counted in the page's own ticks, of which it gets none while a busy machine keeps it waiting. */
const TICK_MS = 50;
const CLAIM_TICKS_MAX = 5000 / TICK_MS;

/**
 * Waits until the page shows these claims as current.
 * @param {string[]} claims
 */
async function claims(...claims) {
  for (const claim of claims) await current(claim).first().waitFor();
}

/** @param {string} claim */
function current(claim) {
  return page.locator("main .good").getByText(claim, { exact: true });
}

/**
 * Opens a page with a claim, and breaks the cluster, which must end the claim in time.
 * @param {string} address
 * @param {string} claim
 * @param {string[]} faults
 */
async function claimEnds(address, claim, ...faults) {
  await open(address);
  await claims(claim);
  await step(...faults);
  console.log(`${faults.join(", ")}: “${claim}” ended after ${await endsInTime(claim)} ms`);
}

/**
 * Returns the time for which the page went on with a claim.
 * @param {string} claim
 */
async function endsInTime(claim) {
  const ticks = await ticksUntil(claim, false, CLAIM_TICKS_MAX);
  assert(ticks < CLAIM_TICKS_MAX, `“${claim}” is still green after 5 s`);
  return ticks * TICK_MS;
}

/**
 * Watches the page for a time in which it checks the cluster again and again.
 * @param {string} claim
 */
async function staysAway(claim) {
  const ticks = await ticksUntil(claim, true, CLAIM_TICKS_MAX);
  assert.equal(ticks, CLAIM_TICKS_MAX, `“${claim}” is green again`);
}

/**
 * @param {string} claim
 * @param {boolean} isGreen
 * @param {number} ticksMax
 * @returns {Promise<number>}
 */
function ticksUntil(claim, isGreen, ticksMax) {
  return page.evaluate(
    ({ claim, isGreen, ticksMax, tickMs }) =>
      new Promise((resolve) => {
        let ticks = 0;
        const timer = setInterval(() => {
          const marks = [...document.querySelectorAll("main .good")];
          if (marks.some((it) => it.textContent === claim) !== isGreen && ++ticks < ticksMax)
            return;
          clearInterval(timer);
          resolve(ticks);
        }, tickMs);
      }),
    { claim, isGreen, ticksMax, tickMs: TICK_MS },
  );
}

/**
 * @param {string} name
 * @param {string[]} repairs
 * @param {() => Promise<void>} body
 */
function faultTest(name, repairs, body) {
  browserTest(name, () => body().finally(() => step(...repairs)));
}

/** @param {boolean} isHidden */
function setHidden(isHidden) {
  return page.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, isHidden);
}

if (process.argv[3] === "kraft") {
  faultTest("the console's own node freezes", ["thaw 1"], async () => {
    await claimEnds("/", "Healthy", "freeze 1");
    await shows(/Healthy \d+ s ago/, /shows the state of \d+ s ago/, "Out of date");
    await screenshot("own-node-frozen");
  });

  faultTest(
    "a record that waits for a frozen follower has an unknown outcome",
    ["thaw 3"],
    async () => {
      await open("/topics/orders/partitions", "3 of 3 in sync");
      await click("Produce a record");
      await page.getByLabel("Value", { exact: true }).fill("slow");
      await page.route(
        "**/api/topic/produce",
        (route) => step("freeze 3").then(() => route.continue()),
        { times: 1 },
      );
      await click("Produce");
      // The controller may fence the follower in time, so that the record is acknowledged after all.
      await shows(/the outcome is unknown|now shows the change|Produced offset 0/);
      await screenshot("unknown-outcome");
      await step("thaw 3");
      await shows(/Offset 0 of partition 0 has this key and value|Produced offset 0/);
    },
  );

  faultTest("the quorum is lost", ["thaw 2", "thaw 3"], async () => {
    await claimEnds("/brokers/1", "Safe to stop", "freeze 2", "freeze 3");
    await shows("The metadata quorum is lost");
    for (const address of ["/brokers", "/topics", "/"]) {
      await open(address, "The metadata quorum is lost", /shows the state of \d+ s ago/);
      assert.equal(await page.locator(".good").count(), 0);
      await screenshot(`quorum-lost${address.replace("/", "-")}`);
    }
  });

  browserTest("no other voter is safe to stop after one was killed", async () => {
    await open("/groups");
    await claims("Stable");
    await claimEnds("/brokers", "Yes", "kill 3");
    await shows(/Broker 3 [^A-Z]*Down/, "Voter 3 does not fetch");
    await open("/brokers/1", "Not safe to stop", "The metadata quorum would lose its majority");
  });

  browserTest("a group is not stable while its partition is offline", async () => {
    for (const address of ["/groups", "/groups/billing", "/"]) {
      await open(address, "billing", /1 partition (is )?offline/);
      assert.equal(await current("Stable").count(), 0);
    }
  });
} else if (process.argv[3] === "controller") {
  faultTest("a broker is cut off from the quorum", ["repair quorum 2"], async () => {
    await claimEnds("/", "Healthy", "cut quorum 2");
    await shows("Broker 2 is cut off from the quorum");
  });

  faultTest("the only controller freezes", ["thaw controller 101"], async () => {
    await claimEnds("/brokers", "Caught up", "freeze controller 101");
    await shows("The metadata quorum is lost");
  });
} else if (process.argv[3] === "controllers") {
  for (const id of [101, 102, 103]) {
    faultTest(`controller ${id} freezes`, [`thaw controller ${id}`], async () => {
      await claimEnds("/", "Healthy", `freeze controller ${id}`);
      await shows(`Voter ${id} does not fetch`);
      await staysAway("Healthy");
    });
  }

  browserTest("all controllers are killed", async () => {
    await claimEnds("/brokers", "In sync", "kill controllers");
    await shows("The metadata quorum is lost");
  });

  browserTest("the console's own node is killed", async () => {
    await step("kill 1");
    await shows("Disconnected");
    assert.equal(await page.locator(".good").count(), 0);
  });
} else if (process.argv[3] === "no-controller") {
  browserTest("the only broker that may be the controller stops", async () => {
    await claimEnds("/brokers/1", "Safe to stop", "stop 2");
    await staysAway("Safe to stop");
  });

  browserTest("ZooKeeper is killed", async () => {
    await claimEnds("/brokers/1", "In sync", "kill zookeeper");
    await shows("ZooKeeper is lost");
  });
} else if (process.argv[3] === "full") {
  browserTest("the disk of the metadata log is full", async () => {
    await claimEnds("/", "Healthy", "fill");
    await page.getByRole("link", { name: "has a full disk" }).first().click();
    await shows("Disk full", /disk\/data Full/);
  });
} else if (process.argv[3] === "full-controller") {
  browserTest("the disk of a controller is full", async () => {
    await claimEnds("/", "Healthy", "fill");
    await open("/brokers", "Voter 101 has a full disk", "Disk full");
  });
} else if (process.argv[3] === "zookeeper-disk") {
  faultTest("the disk of an idle ZooKeeper hangs", ["thaw"], async () => {
    await claimEnds("/", "Healthy", "freeze");
    await shows("ZooKeeper is lost");
  });
} else if (process.argv[3] === "disk") {
  faultTest("a disk hangs", ["thaw"], async () => {
    await claimEnds("/", "Healthy", "freeze");
    await page.getByRole("link", { name: "has a disk that hangs" }).first().click();
    await shows(/\bHangs\b/);
  });
} else {
  faultTest("a broker freezes", ["thaw 2"], async () => {
    await claimEnds("/topics", "Healthy", "freeze 2");
    await shows("orders Broker 2 is not responding");
    await open("/brokers", "Not responding", "Not known");
    await screenshot("broker-frozen");
    await open("/topics?problems=true", "Not known");
  });

  faultTest("the link to a broker is cut", ["repair 3"], async () => {
    await claimEnds("/", "Healthy", "cut 1 3");
    await shows("Broker 3 is not responding");
  });

  faultTest("a broker accepts no new connection", ["repair 3"], async () => {
    await claimEnds("/", "Healthy", "refuse 3");
    await shows("Broker 3 is not responding");
  });

  faultTest("another broker is cut off from ZooKeeper", ["repair quorum 4"], async () => {
    await claimEnds("/", "Healthy", "cut quorum 4");
    await shows("Broker 4 is cut off from ZooKeeper");
  });

  faultTest("the link between a follower and its leader is cut", ["repair 2"], async () => {
    await claimEnds("/", "Healthy", "cut 3 2", "produce 2 orders");
    await shows("Broker 2 waits for a follower");
    await screenshot("follower-cut");
  });

  faultTest("a new leader is cut off from a follower", ["repair 1", "repair 2"], async () => {
    await claimEnds("/", "Healthy", "cut 3 1", "cut 3 2", "produce 2 triple");
    await step("elect 1 triple");
    await shows("Broker 1 waits for a follower");
    await staysAway("Healthy");
    await open("/brokers/3", "May be behind");
  });

  browserTest("data from before the end of a fault is not green", async () => {
    await open("/brokers");
    await claims("Yes");
    /** @type {Partial<HealthJson>} */
    let reported = { silent: [3] };
    await page.route("**/api/health", async (route) => {
      const json = { ...(await (await route.fetch()).json()), ...reported };
      await route.fulfill({ json });
    });
    try {
      await shows("Broker 3 is not responding");
      // The broker is fenced, and the list that would show the consequences is late.
      await page.route("**/api/brokers*", () => {});
      reported = { down: [3] };
      await staysAway("Yes");
    } finally {
      await page.unrouteAll({ behavior: "ignoreErrors" });
      await page.goto("about:blank");
    }
  });

  faultTest("ZooKeeper freezes", ["thaw zookeeper"], async () => {
    await claimEnds("/", "Healthy", "freeze zookeeper");
    await shows("ZooKeeper is lost", /shows the state of \d+ s ago/);
  });

  browserTest("a paused or hidden tab shows its age", async () => {
    await open("/topics");
    for (const [stop, resume] of [
      [() => press("p"), () => press("p")],
      [() => setHidden(true), () => setHidden(false)],
    ]) {
      await claims("Healthy");
      await stop();
      await endsInTime("Healthy").finally(resume);
    }
  });

  browserTest("a broker without replicas is killed, and stays in the list", async () => {
    await claimEnds("/", "Healthy", "kill 4");
    await open("/brokers", /Broker 4 – – Down/);
  });

  browserTest("a disk without replicas fails", async () => {
    await claimEnds("/brokers/2", "In sync", "remove disk");
    await shows("Broker 2 has an offline log directory");
  });
}
