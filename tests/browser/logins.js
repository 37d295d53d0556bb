// A node with logins and ACLs, on which alice may do everything, and bob only describe `salaries`.

import assert from "node:assert/strict";
import {
  browserTest,
  click,
  columnBegins,
  consoleUrl,
  HOSTILE_NAME,
  open,
  page,
  press,
  screenshot,
  shows,
} from "./chromium.js";

/**
 * @param {string} user
 * @param {string} password
 */
async function logIn(user, password = `secret of ${user}`) {
  await page.getByLabel("User name").fill(user);
  await page.getByLabel("Password").fill(password);
  await press("Enter");
}

browserTest("a link opens after the login, and a wrong password is explained", async () => {
  await open("/topics/salaries/records?record=0-0", "Log in to chiplog");
  await logIn("alice", "wrong");
  await page.getByRole("alert").waitFor();
  await screenshot("login");
  await logIn("alice");
  await shows("Partition 0, offset 0", "confidential", "read-only");
  assert.equal(await page.getByRole("button", { name: /Delete|Produce/ }).count(), 0);
});

browserTest("a new tab has the login, and a client with only the cookie has none", async () => {
  const [tab] = await Promise.all([
    page.waitForEvent("popup"),
    page.evaluate(() => void window.open(location.href, "_blank", "noopener")),
  ]);
  await tab.getByText("confidential").first().waitFor();
  await tab.close();
  assert.equal((await page.context().cookies()).length, 1);
  assert.equal((await page.request.get(`${consoleUrl}api/topics`)).status(), 401);
});

browserTest("a paused and hidden tab loses its records when another one logs out", async () => {
  const [tab] = await Promise.all([
    page.waitForEvent("popup"),
    page.evaluate(() => void window.open(location.href, "_blank", "noopener")),
  ]);
  await tab.getByText("confidential").first().waitFor();
  await tab.keyboard.press("p");
  await tab.evaluate(() => Object.defineProperty(document, "hidden", { value: true }));
  await click("Log out");
  await tab.getByText("Log in to chiplog").waitFor();
  assert.doesNotMatch(await tab.content(), /confidential/);
  await tab.close();
});

browserTest("a user without Read sees no record, also not one that was shown before", async () => {
  await logIn("bob");
  await shows("You may not read these records");
  assert.doesNotMatch(await page.content(), /confidential/);
  const response = await page.evaluate(async () => {
    const key = localStorage.getItem(`chiplog-session-key:${location.pathname}`) ?? "";
    const headers = { "X-Chiplog-Session-Key": key };
    const response = await fetch("api/records?topic=salaries", { headers });
    return `${response.status} ${await response.text()}`;
  });
  assert.match(response, /^403 /);
  assert.doesNotMatch(response, /confidential/);
  await open("/topics", "salaries Healthy", "1–1 of 1");
  assert.equal(await page.locator("main .good").count(), 0, "bob cannot see a disk that fails");
  await open("/", "Healthy, partly checked", "are not checked");
  await open("/traffic/users", "Other users and their client ids are hidden", "1–1 of 1");
  await columnBegins("users", "User", ["bob"]);
  await open("/topics/unlisted", "Not allowed");
  await open("/acls", "Not allowed");
});

browserTest("the end of a session brings the form back", async () => {
  await page.context().clearCookies();
  await open("/topics", "Log in to chiplog");
  await logIn("alice");
  await shows("1–2 of 2");
  await open("/acls", "User:bob Allow Describe Topic salaries", `User:${HOSTILE_NAME}`);
  await screenshot("acls");
});
