// The console in Chromium, against `meridian dev`: run.sh calls it.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { testActivity } from "./activity.mjs";
import { axeFindsNothing } from "./accessibility.mjs";
import { start } from "./browser.mjs";
import { testColleagues } from "./colleagues.mjs";
import { testTrouble } from "./flags-trouble.mjs";
import { testFlags, testText } from "./flags.mjs";
import { testIncident } from "./incident.mjs";
import { testLarge } from "./large.mjs";
import { testPending } from "./pending.mjs";
import { testRegions } from "./regions.mjs";
import { testRollouts } from "./rollouts.mjs";
import { testRunbooks } from "./runbooks.mjs";
import { takeScreenshots } from "./screenshots.mjs";
import { testSessions } from "./sessions.mjs";
import { testSettings } from "./settings.mjs";

const [binary, executablePath, screenshots] = process.argv.slice(2);
const run = promisify(execFile);

const chosen = process.env.PARTS?.split(",");
const tools = await start(binary, executablePath, screenshots, { hasElections: chosen?.includes("outage") });
const { cluster, meridian, put, step, complaints } = tools;
const tab = await tools.newTab();
const { page, sees, inspect } = tab;
const status = async () => JSON.parse(await meridian("status", "--output", "json"));
const row = (table, name) => page.getByRole("table", { name: table }).getByRole("row").filter({ hasText: name });

async function publish(version, ...flags) {
  const document = await meridian("get", "demo/production", "--version", "1");
  // Equal bytes would make no version.
  await put("demo/production", "statsig", document + "\n".repeat(version), ...flags);
}

/** Opens a follower's page, and waits until it shows the leader. */
async function openAtFollower() {
  const { nodes } = await status();
  const leader = nodes.find(({ is_leader }) => is_leader);
  const follower = nodes.find(({ is_leader }) => !is_leader);
  await page.goto(`http://${cluster.admin[follower.region]}/console/`);
  await row("Regions", leader.region).locator("[data-tone=leader]").waitFor();
  return { leader, follower };
}

/** Waits for the expected page state, and prints the time. It has no bound, because a busy machine misses any. */
async function timed(since, what, seen) {
  await seen;
  console.log(`${what} after ${Date.now() - since} ms`);
}

async function testFrontPage() {
  step("it opens without a token, and shows every region");
  const { follower } = await openAtFollower();
  for (const region of Object.keys(cluster.admin)) await row("Regions", region).getByText("serves").waitFor();

  step("a publish is there at once, in every region");
  await publish(2, "--message", "<b>once</b> & for all");
  const served = page.waitForFunction(() => {
    const cells = document.querySelectorAll("#versions tbody td.right");
    return cells.length === 3 && [...cells].every((cell) => cell.textContent === "2");
  });
  await timed(Date.now(), "version 2 in three regions", served);
  await row("Versions served", "production").getByText("<b>once</b> & for all").waitFor();
  await page.getByRole("listitem").filter({ hasText: "publish in production: version 2" }).waitFor();

  step("what an SDK sends is there");
  if (process.env.SDK_PYTHON) {
    const application = fileURLToPath(new URL("../sdk/statsig_events.py", import.meta.url));
    const [grpc, http] = [cluster.grpc, cluster.http].map((addresses) => Object.values(addresses)[0]);
    await run(process.env.SDK_PYTHON, [application, grpc, http, cluster.sdk_key, "checkout"]);
    const told = (text) => page.getByRole("listitem").filter({ hasText: text }).filter({ hasText: "user-1" });
    await told("checkout in production: gate, true").waitFor();
    await told("bought in production: 12.5").waitFor();
  } else console.log("SKIPPED: Statsig's SDK is not there, node/tests/sdk/run.sh installs it");

  step("a request without a valid key is listed by its address");
  const config = `http://${Object.values(cluster.http)[0]}/v1/projects/demo/environments/production/config`;
  const denied = setInterval(() => fetch(config).catch(() => {}), 500);
  await row("Traffic", "127.0.0.1").getByText("without a valid key").waitFor().finally(() => clearInterval(denied));

  step("it is accessible");
  await inspect("front");

  step("the keyboard reaches everything");
  const focused = () => page.evaluate(() => document.activeElement.id || document.activeElement.ariaLabel || document.activeElement.textContent.trim());
  const reached = [];
  for (let presses = 0; presses < 30 && reached.at(-1) !== "colours"; presses += 1) {
    await page.keyboard.press("Tab");
    const name = await focused();
    // A busy machine causes problems, which link to their runbooks.
    if (name !== "Runbook") reached.push(name);
  }
  assert.deepEqual(reached, ["skip", "Project", "Flags", "Pending", "Activity", "Settings", "Cluster", "sign", "pause", "warnings-count", "demo/production", "production", "events", "colours"]);
  await page.getByRole("link", { name: "Skip to the content" }).focus();
  await page.keyboard.press("Enter");
  assert.equal(await focused(), "main");
  await page.locator("#warnings-count").press("Enter");
  await page.getByText("insecure = true").waitFor();
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Pause" }).focus();
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Resume" }).waitFor();
  await page.keyboard.press("Enter");
  await page.getByText(`Live from ${follower.region}`).waitFor();

  await testRollouts({ ...tools, ...tab });
  await page.reload();

  step("another project can be chosen, and the address says which");
  await page.getByRole("combobox", { name: "Project" }).selectOption("till");
  await row("Versions served", "prices").getByText("2 aborted in stage 3 of 3").waitFor();
  assert.equal(new URL(page.url()).search, "?project=till");
  await page.goBack();
  await row("Versions served", "production").waitFor();

  step("a wrong token is refused, and the right one is not");
  await page.evaluate(() => sessionStorage.setItem("operator-token", "operator-of-nobody"));
  await page.reload();
  await page.getByRole("alert").getByText("this operator token is not known").waitFor();
  assert.equal(await page.getByRole("table").count(), 0, "nothing is shown meanwhile");
  await axeFindsNothing(page);
  await page.keyboard.type(cluster.operator_token);
  await page.keyboard.press("Enter");
  await page.getByRole("table", { name: "Regions" }).waitFor();
  assert(!(await page.content()).includes(cluster.operator_token), "the token is nowhere in the page");
  // The test of the outage signs in anew, and may open the same node.
  await page.evaluate(() => sessionStorage.clear());
  await page.goto("about:blank");
}

async function testOutage() {
  step("the leader is killed, and another one is there");
  await meridian("rollout", "policy", "set", "long", "--stages", "ap-south", "--bake", "1h", "--guard", "service-level=off");
  await meridian("rollout", "use", "demo/production", "long");
  await publish(100);
  // The page must not send the browser to this issuer, so none runs.
  const consoles = Object.values(cluster.admin).flatMap((address) => ["--console", `http://${address}/`]);
  await meridian("issuer", "set", "company", "--url", `http://${cluster.admin["eu-west"]}/issuer`, "--client-id", "console", ...consoles);
  const { leader, follower } = await openAtFollower();
  const { nodes } = await status();
  process.kill(leader.pid, "SIGKILL");
  const killed = Date.now();
  const other = page.waitForFunction((old) => {
    const leads = document.querySelector("#nodes [data-tone=leader]")?.closest("tr").textContent;
    return leads && !leads.startsWith(old);
  }, leader.region);
  await timed(killed, "another leader", other);
  await row("Regions", leader.region).getByText("no answer").first().waitFor();
  await page.getByRole("status").getByText("leads").waitFor({ state: "attached" });
  await page.getByRole("heading", { level: 1, name: new RegExp(`problems? in .*${leader.region}`) }).waitFor();
  await sees(`members in ${leader.region}`);

  step("the dialog of a stop names the region that it may not reach");
  const flags = await tools.newTab(cluster.operator_token);
  await flags.open("demo/production", { id: "gate/checkout" }, follower.region);
  await flags.press("Stop for everybody");
  await flags.sees(`in ${leader.region} does not answer, so its clients may not have the kill switch`, flags.page.getByRole("dialog"));
  await flags.inspect("flags-stop-region-down");

  step("without a majority, a rollout stands still, and both pages say that nothing can be published");
  process.kill(nodes.find(({ id }) => id !== leader.id && id !== follower.id).pid, "SIGKILL");
  await sees("This node does not reach");
  await sees("stands still in stage 1 of 2");
  assert.match(await page.title(), /^This node does not reach/);
  for (const place of ["#rollouts", "#versions"]) assert.doesNotMatch(await page.locator(place).innerText(), /\b(in|of) \d+ (s|min|h)\b/);
  const runbook = await page.locator("#problems li", { hasText: "as this node sees it" }).getByRole("link", { name: "Runbook" }).evaluate((link) => link.href);
  assert.match(await (await fetch(runbook)).text(), /^# /);
  assert.doesNotMatch(await page.locator("#problems").textContent(), /`|member remove|no node leads|quorum lost/);
  await inspect("front-outage");
  const newcomer = await tools.newTab("operator-that-this-node-cannot-check");
  await newcomer.page.goto(page.url());
  await newcomer.page.getByRole("heading", { level: 1, name: "This node cannot show the cluster now" }).waitFor();
  await newcomer.sees("cannot determine whether");
  await newcomer.page.close();
  await flags.page.reload();
  await flags.page.locator("[data-source=node]").waitFor();
  await flags.sees("stands still in stage 1 of 2");
  await flags.press("Stop for everybody");
  await flags.page.locator("dialog .doubt:not(:empty)").waitFor();
  await flags.sees("It can be published only if a majority");
  await flags.sees("open the console of another region");
  await flags.inspect("flags-stale");
  await flags.publish();

  step("the sign-in says so before the trip to the issuer, and a refusal names the quorum");
  await tab.press("Sign in as a publisher");
  await tab.press("Sign in with company");
  await page.locator(":focus", { hasText: "spare operator token" }).waitFor();
  await inspect("sign-in-outage");
  await tab.control("textbox", "Operator token").fill(cluster.operator_token);
  await page.keyboard.press("Enter");
  await tab.control("button", "Sign out").waitFor();
  await flags.sees(`Nothing was published. Quorum lost: node ${follower.id} reaches 1 of 3 voters`);
  await flags.control("link", "bring a voter back").waitFor();

  step("the node that answers is killed, and both pages say so");
  process.kill(follower.pid, "SIGKILL");
  await sees("This node has not answered since");
  assert.match(await page.title(), /^This node does not answer/);
  await axeFindsNothing(page);
  await flags.sees("The node does not answer. What you see is from");
}

/** The environment variable PARTS chooses among them, as in `PARTS=flags,trouble`. `outage` and `settings` run only when chosen, because each needs its own cluster. */
const PARTS = {
  front: testFrontPage,
  screenshots: () => screenshots && takeScreenshots({ ...tools, publish, directory: screenshots }),
  flags: () => testFlags(tools),
  text: () => testText(tools),
  trouble: () => testTrouble(tools),
  incident: () => testIncident(tools),
  runbooks: () => testRunbooks(tools),
  sessions: () => testSessions(tools),
  colleagues: () => testColleagues(tools),
  pending: () => testPending(tools),
  activity: () => testActivity(tools),
  large: () => testLarge(tools),
  regions: () => testRegions(tools),
  outage: testOutage,
  settings: () => testSettings(tools),
};

async function testParts() {
  for (const name of chosen ?? Object.keys(PARTS).filter((name) => !["outage", "settings"].includes(name))) await PARTS[name]();
  assert.deepEqual(complaints, [], "errors in the page");
  console.log("OK: the console in a browser");
}

await testParts().then(() => tools.stop(), tools.stop);
