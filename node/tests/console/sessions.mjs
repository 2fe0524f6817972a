// Lost connections, and people who follow each other in one tab.

import assert from "node:assert/strict";

import { environmentWith, flag, USERS } from "./fixtures.mjs";
import { sdkOf } from "./sdks.mjs";

const isPublish = (url) => url.pathname.startsWith("/objects/") && !url.search;

export async function testSessions(tools) {
  const key = await environmentWith(tools, "desk/live", { flags: { launch: flag(), secret_plan: flag() } });
  const sdk = sdkOf("flagd", tools.cluster, key, "launch", USERS);
  const tab = await tools.newTab(await tools.tokenOf("ida", "desk"));
  for (const test of [discardedChange, successors, reconnects]) await test({ ...tools, ...tab, sdk });
  await tab.page.close();
}

const historyOf = async (meridian) => JSON.parse(await meridian("history", "desk/live", "--output", "json")).releases;

async function discardedChange({ page, meridian, sdk, step, open, control, press, sees, publish, inspect }) {
  step("a change that is discarded after a lost connection is never published, even if its request arrives late");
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
  await press("Discard changes");
  await page.context().setOffline(false);
  await sees("was not made, and never will be");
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
  await Promise.all([page.waitForEvent("load"), press("Sign out")]);
  assert.doesNotMatch(await page.evaluate(() => JSON.stringify(sessionStorage)), /launch|op-/);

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
