// Approvals, schedules and ramps, between an author and an approver.

import assert from "node:assert/strict";

import { environmentWith, flag, share, USERS } from "./fixtures.mjs";
import { sdkOf } from "./sdks.mjs";

export async function testPending(tools) {
  const { cluster, meridian, newTab, step, tokenOf } = tools;
  const flags = { pay: flag(), sale: flag({ state: "DISABLED", defaultVariant: "on" }), tips: share(5) };
  const sdk = sdkOf("flagd", cluster, await environmentWith(tools, "mall/live", { flags }), "pay", USERS);
  const queue = async () => JSON.parse(await meridian("queue", "list", "mall/live", "--output", "json")).queue;
  const author = await newTab(await tokenOf("ona", "mall", "publisher", "--approver"));
  const approver = await newTab(await tokenOf("pia", "mall", "publisher", "--approver"));
  const confirm = (tab, label) => tab.control("button", label, tab.page.getByRole("dialog")).press("Enter");

  step("a request has an address, its author cannot approve it, and a colleague sees who gets what");
  await author.visit("pending.html?project=mall");
  await author.sees("Nothing is pending");
  await author.inspect("pending-empty");
  await meridian("env", "set", "mall/live", "--approvals", "on");
  await author.open("mall/live", { id: "flag/pay" });
  await author.control("combobox", "Everybody gets").selectOption("on");
  await author.press("Review and publish");
  await author.control("button", "Request approval").waitFor();
  await author.inspect("review-approval");
  await author.publish("waits for a colleague's approval");
  await author.press("Open it", "link");
  await author.sees("Send its address to an approver");
  await author.sees(/After\s*everybody/);
  assert.equal(await author.control("button", "Approve").count(), 0);
  assert(!(await sdk())?.includes(true));
  await approver.page.goto(author.page.url());
  await approver.sees(/Before\s*nobody\s*After\s*everybody/);
  await approver.inspect("pending-change");
  await approver.press("Approve");
  await approver.inspect("pending-approve");
  await confirm(approver, "Approve");
  await author.sees("It has left the queue");
  assert(!(await sdk())?.includes(false));

  step("a stop needs no approval, and drops the request of its flag");
  await meridian("flag", "ramp", "mall/live", "tips", "50", "--queue");
  await author.open("mall/live");
  await author.press("tips is active", "switch", "Space");
  await author.publish("tips is stopped in all regions");
  await author.press(/^Pending/, "link");
  await author.sees(/tips/, author.control("region", "Dropped in the last week"));
  await meridian("flag", "resume", "mall/live", "tips", "--now", "--reason", "a test");
  await meridian("env", "set", "mall/live", "--approvals", "off");

  step("a sale is scheduled with its end, paused, and removed");
  const inDays = (days) => new Date(Date.now() + days * 86_400_000).toISOString().slice(0, 16);
  await author.open("mall/live");
  await author.press("sale is active", "switch", "Space");
  await author.page.locator("#publish:enabled").waitFor();
  await author.press("Schedule for later", "checkbox", "Space");
  await author.publish();
  await author.page.getByLabel("Begins").and(author.page.locator(":focus")).waitFor();
  await author.page.getByLabel("Begins").fill(inDays(2));
  await author.page.getByLabel("Switch off again").fill(inDays(3));
  await author.sees("Off again", author.page.locator(".facts"));
  await author.inspect("review-schedule");
  await author.publish("Queued. It waits until");
  const times = await author.page.evaluate((all) => all.map((time) => new Date(time).getTime()), [inDays(2), inDays(3)]);
  (await queue())[0].steps.forEach(({ not_before_ms }, index) => assert(Math.abs(not_before_ms - times[index]) <= 120_000));
  await meridian("flag", "ramp", "mall/live", "tips", "10,50,100", "--bake", "1h", "--unchecked");
  await approver.visit("pending.html?project=mall");
  await approver.sees("Ramp");
  await approver.sees("Scheduled");
  await approver.inspect("pending");
  await approver.control("link", /tips/, approver.control("region", "Scheduled and queued")).press("Enter");
  await approver.sees(/After\s*everybody/);
  await approver.inspect("pending-ramp");
  await approver.press("Pause the queue");
  await approver.control("textbox", "Reason").fill("a freeze");
  await confirm(approver, "Pause");
  await approver.sees(/is paused: .*a freeze/);
  assert.deepEqual((await queue()).map(({ paused }) => paused), [true, true]);
  await approver.press("Remove");
  await confirm(approver, "Remove");
  await approver.sees(/was dropped: pia .*removed it/);
  assert.deepEqual((await queue()).flatMap(({ ids }) => ids), ["flag/sale"]);
  await approver.visit("pending.html?project=mall");
  await approver.control("link", /sale/, approver.control("region", "Waiting for a person")).press("Enter");
  await approver.press("Resume the queue");
  await confirm(approver, "Resume");
  await approver.sees("Pause the queue");
  for (const { page } of [author, approver]) await page.close();
}
