// The console in Chromium, against `meridian dev`: run.sh calls it.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { everythingCanBeRead, everythingFits, everythingHasAName } from "./accessibility.mjs";
import { testFlags } from "./flags.mjs";
import { testRollouts } from "./rollouts.mjs";

const { chromium } = await import(process.env.DRIVER);
const [binary, executablePath, screenshots] = process.argv.slice(2);
const run = promisify(execFile);

/** Timeout of each step. */
const PATIENCE_MS = 60_000;

const dev = spawn(binary, ["dev", "--base-port", "0", "--output", "json", "--until-stdin-closes"], {
  stdio: ["pipe", "pipe", "inherit"],
});
const [line] = await Promise.race([
  createInterface(dev.stdout)[Symbol.asyncIterator]().next().then(({ value }) => [value]),
  new Promise((_, reject) => dev.on("exit", () => reject(new Error("meridian dev did not start")))),
]);
const cluster = JSON.parse(line);
const env = { ...process.env, MERIDIAN_ENDPOINTS: Object.values(cluster.grpc).join(), MERIDIAN_TOKEN: cluster.operator_token };
const meridian = async (...args) => (await run(binary, args, { env })).stdout;
const status = async () => JSON.parse(await meridian("status", "--output", "json"));

// Chromium does not run its sandbox for root.
const args = ["--disable-background-networking", ...(process.getuid() === 0 ? ["--no-sandbox"] : [])];
const browser = await chromium.launch({ executablePath, args });
const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
page.setDefaultTimeout(PATIENCE_MS);
const complaints = [];
page.on("pageerror", (error) => complaints.push(error.message));
page.on("console", (message) => {
  // Some steps cause refused requests and lost nodes on purpose.
  if (message.type() === "error" && !message.text().startsWith("Failed to load resource")) complaints.push(message.text());
});

const step = (text) => console.log(`== ${text}`);
const row = (table, name) => page.getByRole("table", { name: table }).getByRole("row").filter({ hasText: name });

async function put(environment, format, document, ...flags) {
  const child = run(binary, ["publish", environment, "-", "--format", format, ...flags], { env });
  child.child.stdin.end(document);
  await child;
}

async function publish(version, ...flags) {
  const document = await meridian("get", "demo/production", "--version", "1");
  // Equal bytes would make no version.
  await put("demo/production", "statsig", document + "\n".repeat(version), ...flags);
}

/** Uses a control by keyboard, as soon as no dialog covers it. */
async function press(name, role = "button", key = "Enter") {
  await page.getByRole(role, { name }).and(page.locator("dialog[open] *, body:not(:has(dialog[open])) *")).press(key);
}

/** Checks accessibility on a dark phone and a light desktop. */
async function inspect(name, desktop = { width: 1280, height: 800 }) {
  await everythingHasAName(page);
  for (const [file, colorScheme, size] of [[`${name}-phone`, "dark", { width: 320, height: 800 }], [name, "light", desktop]]) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize(size);
    if (screenshots) await page.screenshot({ path: `${screenshots}/${file}.png` });
    await everythingCanBeRead(page);
    await everythingFits(page);
  }
}

/** Opens a follower's page and returns the leader. A busy machine may elect another one meanwhile. */
async function openAtFollower() {
  for (;;) {
    const { nodes } = await status();
    const leader = nodes.find(({ is_leader }) => is_leader);
    const follower = nodes.find(({ is_leader }) => !is_leader);
    if (!leader) continue;
    await page.goto(`http://${cluster.admin[follower.region]}/`);
    const headline = page.getByRole("heading", { level: 1, name: `${leader.region} leads` });
    const isThere = await headline.waitFor({ timeout: 5_000 }).then(() => true, () => false);
    if (isThere) return { leader, follower };
  }
}

/** Waits for the expected page state, and prints the time. It has no bound, because a busy machine misses any. */
async function timed(since, what, seen) {
  await seen;
  console.log(`${what} after ${Date.now() - since} ms`);
}

try {
  step("it opens without a token, and shows every region");
  let { leader, follower } = await openAtFollower();
  for (const region of Object.keys(cluster.admin)) await row("Regions", region).getByText("serves").waitFor();

  step("a publish is there at once, in every region");
  await publish(2, "--message", "<b>once</b> & for all");
  const served = page.waitForFunction(() => {
    const cells = document.querySelectorAll("#versions tbody td.right");
    return cells.length === 3 && [...cells].every((cell) => cell.textContent === "2");
  });
  await timed(Date.now(), "version 2 in three regions", served);
  await row("Versions served of", "production").getByText("<b>once</b> & for all").waitFor();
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

  step("it is accessible");
  await everythingHasAName(page);
  for (const colorScheme of ["light", "dark"]) {
    await page.emulateMedia({ colorScheme });
    await everythingCanBeRead(page);
  }
  await page.emulateMedia({ colorScheme: "light" });

  step("the keyboard reaches everything");
  const focused = () => page.evaluate(() => document.activeElement.id || document.activeElement.textContent);
  const reached = [];
  for (let presses = 0; presses < 8; presses += 1) {
    await page.keyboard.press("Tab");
    reached.push(await focused());
  }
  assert.deepEqual(reached, ["Skip to the cluster", "to-flags", "pause", "colours", "warnings-count", "project", "production", "events"]);
  await page.getByRole("link", { name: "Skip to the cluster" }).focus();
  await page.keyboard.press("Enter");
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await page.getByText("insecure = true").waitFor();
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Pause" }).focus();
  await page.keyboard.press("Enter");
  await page.getByRole("button", { name: "Resume" }).waitFor();
  await page.keyboard.press("Enter");
  await page.getByText(`Live from ${follower.region}`).waitFor();

  if (screenshots) {
    step("screenshots");
    const { takeScreenshots } = await import("./screenshots.mjs");
    await takeScreenshots({ page, binary, env, meridian, publish, cluster, directory: screenshots });
  }

  const tools = { page, cluster, meridian, put, step, inspect, press };
  await testRollouts(tools);
  await testFlags(tools);
  await press("Cluster", "link");

  step("another project can be chosen, and the address says which");
  await meridian("project", "create", "shop");
  await page.getByRole("combobox", { name: "Versions served of" }).selectOption("shop");
  await page.getByText("shop has no environment yet").waitFor();
  assert.equal(new URL(page.url()).search, "?project=shop");
  await page.goBack();
  await row("Versions served of", "production").waitFor();

  step("a wrong token is refused, and the right one is not");
  await page.evaluate(() => sessionStorage.setItem("operator-token", "operator-of-nobody"));
  await page.reload();
  await page.getByRole("alert").getByText("this operator token is not known").waitFor();
  assert.equal(await page.getByRole("table").count(), 0, "nothing is shown meanwhile");
  await everythingCanBeRead(page);
  await page.keyboard.type(cluster.operator_token);
  await page.keyboard.press("Enter");
  await page.getByRole("table", { name: "Regions" }).waitFor();
  assert(!(await page.content()).includes(cluster.operator_token), "the token is nowhere in the page");

  step("the leader is killed, and another one is there");
  ({ leader, follower } = await openAtFollower());
  process.kill(leader.pid, "SIGKILL");
  const killed = Date.now();
  const other = page.waitForFunction((old) => {
    const leads = document.querySelector("#nodes [data-tone=leader]")?.closest("tr").textContent;
    return leads && !leads.startsWith(old);
  }, leader.region);
  await timed(killed, "another leader", other);
  await row("Regions", leader.region).getByText("no answer").first().waitFor();
  await page.getByRole("status").getByText("leads").waitFor({ state: "attached" });

  step("so is the node that answers, and the page says so");
  process.kill(follower.pid, "SIGKILL");
  await page.getByText("This node has not answered since").waitFor();
  await everythingCanBeRead(page);
  assert.deepEqual(complaints, [], "errors in the page");
  console.log("OK: the console in a browser");
} finally {
  await browser.close();
  dev.stdin.end();
}
