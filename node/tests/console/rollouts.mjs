// Rollouts in the console, by keyboard.

import assert from "node:assert/strict";

export async function testRollouts({ page, cluster, meridian, newTab, put, step, inspect, press }) {
  step("the front page has the rollout of another project, and later regions do not lag");
  await meridian("project", "create", "till");
  await meridian("rollout", "policy", "set", "careful", "--stages", "ap-south,eu-west", "--bake", "10m", "--guard", "service-level=off");
  await meridian("env", "create", "till/prices");
  await put("till/prices", "json", '{"v":1}');
  await meridian("rollout", "use", "till/prices", "careful");
  await put("till/prices", "json", '{"v":2}', "--message", "<i>new</i> prices");
  const card = page.getByRole("article").filter({ hasText: "till/prices" });
  const row = page.locator("#versions tr").filter({ hasText: "prices" });
  await card.getByText("version 2: stage 1 of 3").waitFor();
  await card.getByText("<i>new</i> prices").waitFor();
  await card.getByText(/Next: eu-west, in \d+ min/).waitFor();
  await page.locator("#latest li", { hasText: "till/prices" }).getByText("<i>new</i> prices").waitFor();
  await page.getByRole("combobox", { name: "Project" }).selectOption("till");
  await row.locator("[data-label=us-east]:not([data-tone])").getByText(/stage 3, in \d+ min/).waitFor();
  assert.equal(await card.getByRole("button").count(), 0, "an onlooker has no buttons");

  step("a publisher pauses, resumes, advances and aborts it");
  const enter = async (text) => {
    await page.keyboard.insertText(text);
    await page.keyboard.press("Enter");
  };
  await press("Sign in as a publisher");
  await enter(cluster.operator_token);
  await press("Pause the rollout of till/prices");
  await enter("");
  await inspect("rollout-reason");
  await enter("<b>look</b> \u202e first");
  await card.getByText(/Paused by .*<b>look<\/b> \\u202e first/).waitFor();
  await card.locator(":focus", { hasText: "Resume" }).waitFor();
  await inspect("rollout");
  await press("Resume the rollout of till/prices");
  await enter("fine");
  await press("Advance the rollout of till/prices");
  await enter("in a hurry");
  await card.getByText("stage 2 of 3").waitFor();

  // An advance that comes too late changes nothing.
  await press("Advance the rollout of till/prices");
  await meridian("rollout", "advance", "till/prices", "--reason", "a colleague");
  await enter("too late");
  await page.getByRole("alert").getByText("Nothing was changed").waitFor();
  await page.keyboard.press("Escape");

  // Nor does it end a colleague's pause.
  await card.getByText("stage 3 of 3").waitFor();
  await press("Advance the rollout of till/prices");
  await meridian("rollout", "pause", "till/prices", "--reason", "errors are rising");
  await enter("unaware");
  await page.getByRole("alert").getByText(/Nothing was changed: .* has paused the rollout meanwhile: errors are rising/).waitFor();
  await page.keyboard.press("Escape");
  await card.getByText("paused in stage 3 of 3").waitFor();
  assert.deepEqual(await card.getByRole("button").allTextContents(), ["Resume", "Abort"]);

  await press("Abort the rollout of till/prices");
  await enter("wrong prices");
  await row.getByText("2 aborted in stage 3 of 3").waitFor();
  assert.match(await meridian("audit", "tail"), /abort-rollout.*wrong prices/);
  await page.evaluate(() => sessionStorage.clear());
  await page.goBack();

  step("the address of an aborted rollout says so after the next has begun");
  await meridian("env", "create", "till/fees");
  await put("till/fees", "json", '{"v":1}');
  await meridian("rollout", "use", "till/fees", "careful");
  await put("till/fees", "json", '{"v":2}');
  await meridian("rollout", "abort", "till/fees", "--reason", "too high");
  await put("till/fees", "json", '{"v":3}');
  for (let stage = 0; stage < 3; stage += 1) await meridian("rollout", "advance", "till/fees", "--reason", "fine");
  await put("till/fees", "json", '{"v":4}');
  await meridian("rollout", "abort", "till/fees", "--reason", "also too high");
  const reader = await newTab();
  await reader.visit("pending.html?project=till&environment=fees&rollout=2");
  await reader.sees(/This rollout was aborted by .*: .*too high/);
  await reader.inspect("pending-rollout-aborted");
  // The abort of a later rollout is not this one's.
  await reader.visit("pending.html?project=till&environment=fees&rollout=4");
  await reader.sees("This rollout finished");

  step("the headline is not well beside a service level that alerts");
  await reader.page.route("**/slo", async (route) => {
    const json = await (await route.fetch()).json();
    for (const level of json.levels) level.alert = level.slo === "reads" ? "page" : null;
    await route.fulfill({ json });
  });
  await reader.visit("?project=till");
  await reader.control("heading", /1 service level is at risk/).waitFor();
  await reader.inspect("front-level");
  await reader.page.close();
}
