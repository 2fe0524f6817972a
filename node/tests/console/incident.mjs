// A wrong share kills the clients of the first stage. The author sees the hold, and takes the change back.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createInterface } from "node:readline";

const CLIENTS = 6;

const flag = (share) => ({
  state: "ENABLED",
  variants: { on: true, off: false },
  defaultVariant: "off",
  targeting: { fractional: [["on", share], ["off", 100 - share]] },
});
const document = (share) => JSON.stringify({ flags: { pay: flag(share), tips: flag(share), banner: flag(5) } });

export async function testIncident(tools) {
  const { meridian, put, newTab, tokenOf } = tools;
  await meridian("project", "create", "bank");
  await meridian("rollout", "policy", "set", "night", "--stages", "ap-south,eu-west", "--bake", "10m", "--guard", "service-level=off");
  for (const name of ["staging", "live"]) {
    await meridian("env", "create", `bank/${name}`);
    await put(`bank/${name}`, "flagd", document(10));
  }
  await meridian("rollout", "use", "bank/live", "night");
  const tab = await newTab(await tokenOf("eve", "bank"));
  for (const test of [fatalRelease, views, queue, hold, undo]) await test({ ...tools, ...tab });
  await tab.page.close();
}

async function fatalRelease({ binary, cluster, env, meridian, put }) {
  const key = (await meridian("key", "create", "bank/live")).trim();
  const options = { env: { ...env, MERIDIAN_ENDPOINTS: cluster.grpc["ap-south"], MERIDIAN_TOKEN: key } };
  const clients = Array.from({ length: CLIENTS }, () => spawn(binary, ["watch", "bank/live", "--output", "json"], options));
  const outputs = clients.map(({ stdout }) => createInterface(stdout)[Symbol.asyncIterator]());
  const allGetAVersion = () => Promise.all(outputs.map((lines) => lines.next()));
  try {
    await allGetAVersion();
    await put("bank/live", "flagd", document(90));
    await allGetAVersion();
  } finally {
    for (const client of clients) client.kill("SIGKILL");
  }
}

async function views({ page, step, open, sees }) {
  step("each view of a flag says where its rollout has got to");
  for (const [path, address, place] of [
    ["bank/live", {}, "tr:has-text('pay')"],
    ["bank/staging", { id: "flag/pay", tab: "environments" }, ".cards [data-real]"],
    ["bank/staging", { from: "live" }, "td[data-label=live]"],
  ]) {
    await open(path, address);
    await sees(/So far only in ap-south, .*stage 1 of 3/, page.locator(place));
  }
}

async function queue({ meridian, step, open, control, press, sees, publish, inspect }) {
  step("a queued change shows before and after, and a correction replaces it");
  await open("bank/live", { id: "flag/banner" });
  const review = async (share) => {
    await control("textbox", "Percentage of users").fill(share);
    await press("Review and publish");
  };
  const queued = control("region", "Queued change");
  await review("70");
  await publish("Queued.");
  await sees(/Before\s*5 %.*After\s*70 %/, queued);
  await inspect("flags-queued");
  await review("7");
  await sees(/is dropped, because .* has queued another change/);
  await publish("Queued.");
  await sees(/After\s*7 %/, queued);
  assert.equal(JSON.parse(await meridian("queue", "list", "bank/live", "--output", "json")).queue.length, 1);
}

async function hold({ page, step, open, control, press, sees, inspect }) {
  step("both places and the tab's title show a hold, with its reason once and without commands");
  async function hasReasonOnce() {
    await sees("held in stage 1 of 3");
    await control("button", "Abort the rollout of bank/live").waitFor();
    const text = await page.locator("main").innerText();
    assert.equal(text.split(`had ${CLIENTS} clients`).length - 1, 1, text);
    assert.doesNotMatch(text, /meridian rollout|tested nothing|all is well/);
  }
  await press("Cluster", "link");
  await page.getByRole("heading", { level: 1, name: "1 rollout held in ap-south" }).waitFor();
  assert.match(await page.title(), /1 rollout held in ap-south/);
  await hasReasonOnce();
  await inspect("rollout-held");
  await open("bank/live", { id: "flag/pay" });
  await hasReasonOnce();
  await inspect("flags-held");
}

async function undo({ page, cluster, meridian, step, control, press, sees, inspect }) {
  step("an undo, by hand or from the history, offers the abort and no queue");
  async function offersOnlyTheAbort() {
    await sees("An undo would wait until all regions have that version");
    await sees("It also undoes the changes of tips");
    assert(!(await page.locator("#publish").isVisible()));
  }
  await control("textbox", "Percentage of users").fill("10");
  await press("Review and publish");
  await offersOnlyTheAbort();
  await press("Discard the change of pay");
  // The rollout arrives after the history, which the page then loads again. The button keeps the focus.
  let passRollout;
  const rollout = new Promise((resolve) => (passRollout = resolve));
  await page.route("**/console/rollout/**", (route) => rollout.then(() => route.continue()));
  await press("History", "link");
  await control("button", "Undo version 2").focus();
  const foot = await page.locator(".foot small").elementHandle();
  passRollout();
  await page.waitForFunction((foot) => !foot.isConnected, foot);
  await page.keyboard.press("Enter");
  await offersOnlyTheAbort();
  await inspect("flags-undo");
  await press("Abort the rollout");
  await control("textbox", "Reason").fill("a slip");
  await page.keyboard.press("Enter");
  await sees("The rollout of version 2 is aborted");
  await sees("by an aborted rollout");
  const { flags } = JSON.parse(await meridian("get", "bank/live", "--linearizable", "--endpoints", cluster.grpc["ap-south"]));
  assert.deepEqual([flags.pay, flags.tips], [flag(10), flag(10)]);

  step("the change of another flag goes ahead after the abort");
  await control("link", "Rollout of version 4").waitFor();
}
