// Approvals, schedules and ramps, between an author and an approver.

import assert from "node:assert/strict";

import { environmentWith, flag, share, USERS } from "./fixtures.mjs";
import { sdkOf } from "./sdks.mjs";

export async function testPending(tools) {
  const { cluster, evaluate, meridian, newTab, post, step, tokenOf } = tools;
  const sale = flag({ state: "DISABLED", defaultVariant: "on" });
  const key = await environmentWith(tools, "mall/live", { flags: { pay: flag(), sale, flash: sale, tips: share(5), gift: flag() } });
  const sdk = sdkOf("flagd", cluster, key, "pay", USERS);
  async function someoneGetsTips() {
    for (const { id } of USERS) if (await evaluate(key, "tips", { targetingKey: id })) return true;
    return false;
  }
  const queue = async () => JSON.parse(await meridian("queue", "list", "mall/live", "--output", "json")).queue;
  const ona = await tokenOf("ona", "mall", "publisher", "--approver");
  const author = await newTab(ona);
  const approver = await newTab(await tokenOf("pia", "mall", "publisher", "--approver"));
  const confirm = (tab, label) => tab.control("button", label, tab.page.getByRole("dialog")).press("Enter");
  /** Opens the only queued change, and returns its number. */
  async function openChange(tab) {
    const [{ number }] = await queue();
    await tab.visit(`pending.html?project=mall&environment=live&change=${number}`);
    return number;
  }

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
  // The card asks again after a failed request.
  await approver.page.route(/\/console\/queue\//, (route) => route.abort(), { times: 1 });
  await approver.page.goto(author.page.url());
  await approver.sees(/Before\s*nobody\s*After\s*everybody/);
  await approver.inspect("pending-change");
  await approver.press("Approve");
  await approver.inspect("pending-approve");
  await confirm(approver, "Approve");
  for (const tab of [author, approver]) await tab.sees(/by ona was published/);
  await approver.page.locator("#view :focus").waitFor();
  assert(!(await sdk())?.includes(false));

  step("the address keeps the outcome, and Activity names the author and the approver");
  await author.page.reload();
  await author.sees(/by ona was published/);
  await author.inspect("pending-published");
  await author.visit("activity.html?project=mall&author=pia");
  await author.sees(/Published from the queue[^]*pay: nobody → everybody[^]*ona, approved by pia/, author.page.locator(".history > li").first());
  await author.visit("activity.html?project=mall");
  await author.sees("Approvals switched: on");
  await author.inspect("activity-queue");
  await author.visit("pending.html?project=mall&environment=live&change=99");
  await author.sees("Change 99 is not in the queue");

  step("a stop needs no approval, and drops the request of its flag");
  await meridian("flag", "ramp", "mall/live", "tips", "50", "--queue");
  let answer;
  const answered = new Promise((resolve) => (answer = resolve));
  await author.page.route(/\/console\/use\//, (route) => answered.then(() => route.fallback()), { times: 1 });
  await author.open("mall/live");
  // The use of the flags arrives in the middle of the press.
  await author.control("switch", "tips is active").focus();
  await author.page.keyboard.down("Space");
  answer();
  await author.sees("No evidence", author.page.locator("#objects"));
  await author.page.keyboard.up("Space");
  await author.publish("tips is stopped in all regions", "INC-7");
  await author.press(/^Pending/, "link");
  await author.sees(/tips/, author.control("region", "Dropped in the last week"));
  const [{ halted_ms }] = JSON.parse(await meridian("queue", "list", "mall/live", "--output", "json")).dropped;
  await author.page.locator(`time[datetime="${new Date(halted_ms).toISOString()}"]`).waitFor();

  step("the approver of a resume sees who stopped the flag and why, and approves only what they saw");
  await post("mall/live", { resume: { "flag/tips": true }, queue: true }, ona);
  await openChange(approver);
  await approver.press("Approve");
  await approver.sees(/tips was stopped by ona .*INC-7/, approver.page.getByRole("dialog"));
  await approver.inspect("pending-resume");
  await meridian("flag", "ramp", "mall/live", "tips", "8", "--now", "--reason", "a test");
  await confirm(approver, "Approve");
  await approver.sees(/Nothing was changed: flag\/tips changed after version \d+/);
  assert(!(await someoneGetsTips()));
  await approver.page.keyboard.press("Escape");
  await approver.sees(/After\s*8 %/);
  await approver.press("Approve");
  await confirm(approver, "Approve");
  await approver.sees("was published on");
  assert(await someoneGetsTips());

  step("a Withdraw that reaches the leader after the sale has begun leaves its end alone");
  await post("mall/live", { active: { "flag/flash": true }, until_ms: Date.now() + 86_400_000, queue: true }, ona);
  const flash = await openChange(author);
  await author.sees(/After\s*everybody/);
  await author.press("Withdraw");
  let release;
  const stalled = new Promise((resolve) => (release = resolve));
  await author.page.route(/\/console\/queue\/mall\/live$/, (route) => stalled.then(() => route.fallback()));
  await confirm(author, "Withdraw");
  await meridian("queue", "approve", "mall/live", String(flash));
  await author.page.locator(".queued", { hasText: "waits until" }).waitFor();
  release();
  await author.sees(`Nothing was changed: change ${flash} has made a step meanwhile`);
  assert.deepEqual((await queue()).map(({ number, steps_done }) => [number, steps_done]), [[flash, 1]]);
  await author.page.keyboard.press("Escape");

  step("a pause says that the end of the sale goes on, and a removal shows that it takes the end away");
  await author.press("Pause the queue");
  await author.control("textbox", "Reason").fill("a freeze");
  await author.sees(/No change would wait[^]*still happen on time[^]*flash/, author.page.getByRole("dialog"));
  await author.inspect("pending-pause");
  await confirm(author, "Pause");
  await author.sees("is paused, except for closing steps");
  await author.press("Withdraw");
  await author.sees(/It has begun, and users keep what they get now/);
  await author.sees(/Before\s*everybody/, author.page.getByRole("dialog"));
  await author.inspect("pending-withdraw");
  await confirm(author, "Withdraw");
  await author.sees(/was dropped on .*ona removed it/);
  assert.equal(await evaluate(key, "flash"), true);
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

  step("a ramp is started with its bake time and its check");
  await author.open("mall/live", { id: "flag/tips" });
  await author.press("Start a ramp");
  await author.page.getByLabel("Percentages").fill("10, 50 %, 100");
  await author.page.getByLabel("Check", { exact: true }).fill("errors");
  await author.inspect("ramp-form");
  await author.press("Review the ramp");
  await author.sees("The ramp is 8 % → 10 % → 50 % → 100 %.", author.page.locator(".facts"));
  await author.inspect("review-ramp");
  await author.publish("The first step comes when the current 8 % has baked and the check has passed.");
  await approver.visit("pending.html?project=mall");
  await approver.sees("Ramp");
  await approver.sees("Scheduled");
  await approver.inspect("pending-list");
  await approver.control("link", /tips/, approver.control("region", "Scheduled and queued")).press("Enter");
  await approver.sees(/After\s*everybody/);
  await approver.sees("The ramp is 8 % → 10 % → 50 % → 100 %. Each step bakes for 60 min, and must pass the check “errors”.");
  assert.equal(await approver.page.locator(".step").count(), 3);
  await approver.inspect("pending-ramp");
  await approver.press("Pause the queue");
  await approver.control("textbox", "Reason").fill("a freeze");
  await confirm(approver, "Pause");
  await approver.sees("is paused, except for closing steps");
  await approver.sees(/is paused: .*a freeze/);
  assert.deepEqual((await queue()).map(({ paused }) => paused), [true, true]);
  await approver.press("Remove");
  await confirm(approver, "Remove");
  await approver.sees(/was dropped on .*: pia removed it/);
  assert.deepEqual((await queue()).flatMap(({ ids }) => ids), ["flag/sale"]);
  await approver.visit("pending.html?project=mall");
  await approver.control("link", /sale/, approver.control("region", "Waiting for a person")).press("Enter");

  step("a Resume does not release a change that a colleague has paused since");
  await approver.press("Resume the queue");
  await post("mall/live", { adjust: { "flag/tips": { allow: { users: ["u-1"] } } }, not_before_ms: Date.now() + 86_400_000, queue: true });
  await meridian("queue", "pause", "mall/live", "--reason", "not yet");
  await confirm(approver, "Resume");
  await approver.sees(/Nothing was changed: change \d+ was paused meanwhile/);
  assert.deepEqual((await queue()).map(({ paused }) => paused), [true, true]);
  await approver.page.keyboard.press("Escape");
  await approver.page.reload();
  await approver.press("Resume the queue");
  await confirm(approver, "Resume");
  await approver.sees("Pause the queue");

  step("a ramp without a check gives all users the flag");
  await author.open("mall/live", { id: "flag/gift" });
  await author.press("Start a ramp");
  await author.page.getByLabel("Percentages").fill("50, 100");
  await author.page.getByLabel("Each step bakes for").fill("0.1");
  await author.page.getByLabel("Unit").selectOption("minutes");
  await author.press(/without a check/, "checkbox", "Space");
  await author.press("Review the ramp");
  await author.publish("Queued.");
  await author.sees("everybody", author.page.locator(".effect"));
  assert(!(await sdkOf("flagd", cluster, key, "gift", USERS)())?.includes(false));
  assert.equal(await evaluate(key, "gift"), true);
  for (const { page } of [author, approver]) await page.close();
}
