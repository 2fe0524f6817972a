// Lost connections, and people who follow each other in one tab.

import assert from "node:assert/strict";

import { environmentWith, flag, USERS } from "./fixtures.mjs";
import { sdkOf } from "./sdks.mjs";

const isPublish = (url) => url.pathname.startsWith("/objects/") && !url.search;

export async function testSessions(tools) {
  const key = await environmentWith(tools, "desk/live", { flags: { launch: flag(), secret_plan: flag() } });
  const sdk = sdkOf("flagd", tools.cluster, key, "launch", USERS);
  const tab = await tools.newTab(await tools.tokenOf("ida", "desk"));
  for (const test of [lostChange, successors, reconnects]) await test({ ...tools, ...tab, sdk });
  await tab.page.close();
  await stalledLink(tools);
}

const historyOf = async (meridian) => JSON.parse(await meridian("history", "desk/live", "--output", "json")).releases;

async function lostChange({ page, meridian, sdk, step, open, control, press, sees, publish, inspect }) {
  step("a change can be discarded only once it is settled, and is then never published, even if its request arrives late");
  await open("desk/live", { id: "flag/launch" });
  await control("combobox", "Everybody gets").selectOption("on");
  await press("Review and publish");
  const sent = [];
  await page.route(isPublish, async (route) => {
    sent.push({ url: route.request().url(), body: route.request().postData(), headers: route.request().headers() });
    await page.context().setOffline(true);
    await route.abort();
  });
  await publish("may or may not have been made");
  await inspect("in-doubt");
  assert.equal(await control("button", "Discard changes").count(), 0);
  await page.context().setOffline(false);
  await sees("was not made, and never will be");
  await press("Discard changes");
  await press("All flags", "link");
  await page.reload();
  await press("launch is active", "switch", "Space");
  await page.locator("#publish:enabled").waitFor();
  await page.keyboard.press("Escape");
  await page.unroute(isPublish);
  const [{ url, body, headers }, ...repeats] = sent;
  assert.deepEqual([(await fetch(url, { method: "POST", body, headers })).status, repeats], [409, []]);
  assert.equal((await historyOf(meridian)).length, 1);
  assert(!(await sdk())?.includes(true));
}

/** Holds the next matching request without a reset, until the returned function is called. */
async function stall(page, address) {
  let restore;
  const restored = new Promise((resolve) => (restore = resolve));
  await page.route(address, (route) => restored.then(() => route.fallback()), { times: 1 });
  return restore;
}

async function stalledLink(tools) {
  const { meridian, step } = tools;
  const key = await environmentWith(tools, "slow/live", { flags: { launch: flag(), other: flag() } });
  const gets = () => tools.evaluate(key, "launch");
  const { page, open, visit, control, press, sees, publish, inspect } = await tools.newTab(await tools.tokenOf("nia", "slow", "admin"));
  async function sendAndClose(variant) {
    await control("combobox", "Everybody gets").selectOption(variant);
    await press("Review and publish");
    const restore = await stall(page, isPublish);
    await publish("Closing this dialog does not cancel");
    await page.keyboard.press("Escape");
    await sees("Your change of launch in slow/live has been sent, and may still be made");
    return restore;
  }

  step("a change on a stalled link stays in view, and cannot be discarded, edited or sent again");
  await open("slow/live", { id: "flag/launch" });
  let restore = await sendAndClose("on");
  await sees(/^Sent$/);
  assert.equal(await control("button", /Discard changes|Review and publish/).count(), 0);
  assert(await control("combobox", "Everybody gets").isDisabled());
  await inspect("sent");
  await press("Sign out");
  await sees("If you sign out now");
  await press("Cancel");
  await press("All flags", "link");
  await press("other", "link");
  await control("textbox", "Description").fill("a second change");
  await press("Review and publish");
  await page.locator("#publish:enabled").waitFor();
  assert.doesNotMatch(await page.getByRole("dialog").innerText(), /launch/);
  await press("Discard the change of other");
  assert.equal(await gets(), false);
  restore();
  await sees("Your change of launch in slow/live was accepted");
  assert.equal(await gets(), true);

  step("a late refusal is shown, and the change is a draft again");
  await open("slow/live", { id: "flag/launch" });
  restore = await sendAndClose("off");
  await tools.post("slow/live", { merge: { "flag/launch": { metadata: { description: "a colleague's" } } } });
  restore();
  await sees("Your change of launch in slow/live was not made: ");
  await press("Discard changes");
  assert.equal(await gets(), true);

  step("the same holds for a step that is confirmed in a dialog");
  await visit("settings.html?project=slow");
  await press(/^Revoke /);
  restore = await stall(page, "**/console/settings");
  await press("Revoke");
  await press("Close");
  await sees(/The revocation of the key .* has been sent/);
  await press("New SDK key");
  await control("textbox", "Name").fill("  ");
  restore();
  await sees(/The revocation of the key .* was accepted/);
  await sees("No SDK key in live yet");
  await press("Create key");
  await control("textbox", "Name").and(page.locator(":invalid:focus")).waitFor();
  assert.deepEqual(JSON.parse(await meridian("key", "list", "slow/live", "--output", "json")).keys, []);
  await page.close();
}

async function successors({ page, meridian, tokenOf, sdk, step, open, control, press, sees, publish, signIn, inspect }) {
  const holdsNothing = async () => assert.doesNotMatch(await page.content(), /secret_plan|desk/);
  const edit = async () => {
    await open("desk/live", { id: "flag/launch" });
    await control("combobox", "Everybody gets").selectOption("on");
    await sees("1 unpublished change");
  };

  step("a revocation clears the page, and the next person gets no draft");
  await edit();
  await press("All flags", "link");
  await sees("secret_plan");
  await meridian("operator", "revoke", "ida");
  await sees("Your sign-in has ended");
  await holdsNothing();
  await signIn("“operator-with-quotes”");
  await sees("curly quotes");
  await inspect("sign-in");
  await signIn(await tokenOf("jon", "desk"));
  await sees("secret_plan");
  assert(await page.locator("#draft").isHidden());

  step("a sign-out leaves nothing in the tab");
  await edit();
  await press("Sign out");
  await sees("You are signed out, but this console is open");
  await holdsNothing();
  await inspect("signed-out");
  assert.doesNotMatch(await page.evaluate(() => JSON.stringify(sessionStorage)), /launch|op-/);
  await press("Continue without signing in");
  await sees("Open to all readers");
  await inspect("open-console");

  step("a reader drafts, and signs in to publish");
  await press("Sign in");
  await signIn(await tokenOf("kim", "desk", "reader"));
  await sees("kim");
  await edit();
  await press("Review and publish");
  await page.locator("#publish:enabled").waitFor();
  await press("Sign in to publish");
  await signIn(await tokenOf("lou", "desk"));
  await control("button", "Publish to live").waitFor();
  assert.equal((await historyOf(meridian)).length, 1, "a sign-in publishes nothing");
  await publish(2);
  assert.match((await historyOf(meridian))[0].author, /^lou /);
  assert(!(await sdk())?.includes(false));

  step("a change is refused if the browser's sign-in has become another person's");
  await press("Stop for everybody");
  const authorization = `Bearer ${await tokenOf("max", "desk")}`;
  await page.route(isPublish, (route) => route.continue({ headers: { ...route.request().headers(), authorization } }));
  await publish("Another person has signed in");
  await page.unroute(isPublish);
  assert.equal((await historyOf(meridian)).length, 2);
}

async function reconnects({ meridian, newTab, step }) {
  step("events do not repeat after a reconnect");
  const { nodes } = JSON.parse(await meridian("status", "--output", "json"));
  const { pid, region } = nodes.find(({ is_leader }) => !is_leader);
  const { page, visit, sees } = await newTab();
  await visit("?project=desk", region);
  const published = page.locator("#events li", { hasText: "version 2" });
  await published.waitFor();
  process.kill(pid, "SIGSTOP");
  await sees("This node has not answered since").finally(() => process.kill(pid, "SIGCONT"));
  await sees("Live from");
  await meridian("flag", "stop", "desk/live", "launch");
  await page.locator("#events li", { hasText: "version 3" }).waitFor();
  assert.equal(await published.count(), 1);
  await page.close();
}
