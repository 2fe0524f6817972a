// The audit log of a project, across its environments.

import assert from "node:assert/strict";

import { environmentWith, flag, share, USERS } from "./fixtures.mjs";
import { sdkOf } from "./sdks.mjs";

export async function testActivity(tools) {
  const { cluster, meridian, newTab, post, put, step, tokenOf } = tools;
  const flags = { old_cart: flag({ defaultVariant: "on" }), tips: share(0) };
  const key = await environmentWith(tools, "books/live", { flags });
  await meridian("env", "create", "books/test");
  await put("books/test", "flagd", JSON.stringify({ flags }));
  const [uma, vic] = [await tokenOf("uma", "books"), await tokenOf("vic", "books")];
  await post("books/live", { put: { "flag/old_cart": null }, message: "<b>spring</b> cleaning" }, vic);
  for (let percent = 1; percent <= 55; percent += 1) await post("books/test", { put: { "flag/tips": share(percent) }, message: `step ${percent}` }, uma);
  const { page, visit, open, control, press, sees, publish, inspect } = await newTab(uma);
  const rows = control("list", "Activity").getByRole("listitem");
  const hasRows = (count) => page.waitForFunction((count) => document.querySelectorAll(".history > li").length === count, count);

  step("Activity has the descriptions of the command, page by page");
  await visit("activity.html?project=books");
  const [newest] = JSON.parse(await meridian("history", "books/test", "--output", "json")).releases;
  await sees(newest.descriptions[0], rows.first());
  await inspect("activity");
  await press("Show older changes");
  await hasRows(61);

  step("it is searched by author, message, environment and time, and the search is in the address");
  for (const [label, text, count] of [["Author", "VIC", 1], ["Message", "step 2", 11], ["Flag", "cart", 3], ["From, day", "2099-01-01", 0]]) {
    await page.getByLabel(label, { exact: true }).fill(text);
    await hasRows(count);
    await page.reload();
    await sees(count > 0 ? "There are no older changes" : "Nothing matches");
    assert.equal(await rows.count(), count);
    await page.getByLabel(label, { exact: true }).fill("");
  }
  await control("combobox", "Environment").selectOption("live");
  await hasRows(3);
  const { time_ms } = JSON.parse(await meridian("history", "books/live", "--output", "json")).releases[0];
  await page.getByLabel("Until, day").fill(await page.evaluate((ms) => new Date(ms).toLocaleDateString("sv"), time_ms));

  step("a failed search leaves no old rows, and a day without a time counts to its end");
  await page.route(/\/console\/activity\/.*author=vic/, (route) => route.abort(), { times: 1 });
  await page.getByLabel("Author").fill("vic");
  await sees("The node does not answer");
  assert.equal(await rows.count(), 0);
  await press("Try again");
  await hasRows(1);

  step("a token of one environment sees no other");
  const narrow = await newTab(await tokenOf("wes", "books/live", "reader"));
  await narrow.visit("activity.html?project=books");
  await narrow.sees("<b>spring</b> cleaning");
  assert.doesNotMatch(await narrow.page.content(), /step 30|>test</);
  await narrow.page.close();

  step("a deleted flag is found from the search, and restored");
  await open("books/live", { search: "old_cart" });
  await press("Look for a deleted flag", "link");
  await press("Restore old_cart", "link");
  await sees(/After\s*everybody/);
  await publish(3);
  assert(!(await sdkOf("flagd", cluster, key, "old_cart", USERS)())?.some((value) => value !== true));
  await page.close();
}
