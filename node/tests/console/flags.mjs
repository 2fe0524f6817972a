// The flags page, by keyboard. It needs the policy `careful`.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { on } from "node:events";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";

export async function testFlags(tools) {
  const { page, meridian, press } = tools;
  const helpers = {
    ...tools,
    sees: (text) => page.getByText(text).and(page.locator(":not(.unseen)")).filter({ visible: true }).first().waitFor(),
    flip: (id) => press(id, "checkbox", "Space"),
    stored: (environment, version) => meridian("get", environment, "--version", String(version)),
    async publish(version, reason = "a test") {
      await page.locator("#publish:enabled").waitFor();
      await page.getByRole("textbox", { name: "Reason" }).fill(reason);
      await page.keyboard.press("Enter");
      if (version) await helpers.sees(`Version ${version} is published by`);
    },
    async edit(id, from, to) {
      await press(id, "link");
      await press("Edit");
      await page.locator("#text").fill((await page.locator("#text").inputValue()).replace(from, to));
    },
  };
  for (const test of [flagd, edits, killSwitch, staged]) await test(helpers);
  await page.evaluate(() => sessionStorage.clear());
}

/** Starts an application with flagd's provider. `evaluates` checks the next value that it sees. */
function provider(address, key) {
  if (!process.env.FLAGD_MODULES) return console.log("SKIPPED: flagd's provider is not there, node/tests/sdk/run.sh installs it");
  const script = fileURLToPath(new URL("../sdk/flagd_app.js", import.meta.url));
  const env = { ...process.env, NODE_PATH: process.env.FLAGD_MODULES, PAUSE_MS: "20" };
  const child = spawn(process.execPath, [script, address, key, "checkout"], { env, stdio: ["ignore", "pipe", "inherit"] });
  const lines = on(createInterface(child.stdout), "line", { signal: AbortSignal.timeout(240_000) });
  return { stop: () => child.kill(), evaluates: async (value) => assert.equal(JSON.parse((await lines.next()).value).value, value) };
}

async function flagd({ page, cluster, meridian, put, step, inspect, press, sees, flip, publish }) {
  step("a switch on the flags page changes what flagd's provider evaluates");
  const flag = (flagSetId, more) => ({ state: "ENABLED", variants: { on: true, off: false }, defaultVariant: "on", metadata: { flagSetId }, ...more });
  const flags = {
    checkout: flag("web"),
    dark_mode: flag("web", { state: "DISABLED" }),
    refunds: flag("backoffice", { targeting: { if: [{ $ref: "staff" }, "on", "off"] } }),
  };
  await meridian("env", "create", "demo/flags");
  await put("demo/flags", "flagd", JSON.stringify({ flags, $evaluators: { staff: { ends_with: [{ var: "email" }, "@example.com"] } } }));
  const token = await meridian("operator", "create", "ann", "--role", "publisher", "--project", "demo");
  const application = provider(cluster.grpc["eu-west"], (await meridian("key", "create", "demo/flags", "--target", "web")).trim());
  try {
    await press(/^flags$/, "link");
    await flip("flag/checkout");
    await inspect("flags", { width: 1000, height: 440 });
    await application?.evaluates(true);
    await press("Check 1 change");
    await sees("web: 1 SDK key");
    assert.match(await page.locator("del").textContent(), /^-.*"ENABLED"/);
    assert.match(await page.locator("ins").textContent(), /^\+.*"DISABLED"/);
    await publish();
    await page.getByLabel("Operator token").fill(token.trim());
    await page.keyboard.press("Enter");
    await sees("Version 2 is published by ann");
    // The application's own default.
    await application?.evaluates(null);
    await press("Undo");
    await publish(3);
    await application?.evaluates(true);
    await press("flag/checkout", "link");
    await page.getByLabel("Default variant").selectOption("off");
    await press("Check your changes");
    await publish(4);
    await application?.evaluates(false);
  } finally {
    application?.stop();
  }

  step("objects are found, link to each other, and have addresses");
  await page.getByLabel("On or off").selectOption("Off");
  await sees("1 result");
  await page.getByLabel("On or off").selectOption("All");
  await press("evaluator/staff", "link");
  await page.getByRole("list", { name: "Referred to by" }).getByRole("link", { name: "flag/refunds" }).press("Enter");
  await page.reload();
  await page.getByRole("list", { name: "Refers to" }).getByRole("link", { name: "evaluator/staff" }).waitFor();
  await inspect("flags-object");
  await page.keyboard.press("Escape");
  await page.locator("#objects :focus", { hasText: "flag/refunds" }).waitFor();
}

async function edits({ page, meridian, put, step, inspect, press, sees, flip, publish, edit, stored }) {
  step("names stay text, and rows come 200 at a time");
  const name = `<img src=x onerror=alert(1)>\u202egnp.\u001b[2J\n../?&#%${"w".repeat(60)}`;
  const shown = "entry/<img src=x onerror=alert(1)>\\u202egnp.\\u001b[2J\\u000a../?&#%";
  const many = Array.from({ length: 200 }, (_, index) => `"x${index}":1`);
  const limits = '{"z":12345678901234567890,"10":1.0,"2":{"enabled":true},"enabled":true,"mb":5}';
  const original = `{"limits":${limits},${JSON.stringify(name)}:{"enabled":true},${many.join()}}`;
  await meridian("env", "create", "demo/rules");
  await put("demo/rules", "json", original);
  await page.reload();
  await page.getByLabel("Environment").selectOption("demo/rules");
  await press("Show more");
  await sees(/^202 results/);
  await page.keyboard.type("/IM");
  await sees(/^2 results/);
  await press(shown, "link");
  await sees('"enabled": true');
  await page.keyboard.press("Escape");

  step("an edit survives a newer version and Escape, and keeps numbers and order");
  await edit("entry/limits", '"mb": 5', '"mb": 6,');
  await meridian("flag", "disable", "demo/rules", `entry/${name}`);
  await page.getByRole("dialog").locator(".notice", { hasText: "Version 2 is out" }).waitFor();
  await page.keyboard.press("Escape");
  await press("entry/limits", "link");
  await press("Add to your changes");
  await sees("This is not valid JSON");
  await inspect("flags-editor");
  await page.locator("#text").fill((await page.locator("#text").inputValue()).replace("6,", "6"));
  await press("Add to your changes");
  await page.keyboard.press("Escape");
  await press("Show it");
  await sees("Version 2 by");
  await flip("entry/limits");
  await flip(shown);
  await inspect("flags-names");

  step("a lost answer is repeated with its request id, also after a reload");
  const bodies = [];
  const isChange = (url) => url.pathname.startsWith("/objects/") && !url.search;
  await page.route(isChange, async (route) => {
    bodies.push(route.request().postData());
    const response = await route.fetch();
    await (bodies.length <= 3 ? route.abort() : route.fulfill({ response }));
  });
  await press("Check 2 changes");
  await publish();
  await sees("may have been published");
  await page.reload();
  await sees("Version 3 is published by ann");
  await page.unroute(isChange);
  assert.deepEqual([bodies.length, new Set(bodies).size], [4, 1]);
  assert.equal((await stored("demo/rules", 3)).trim(), original.replace('true,"mb":5', 'false,"mb":6'));
  await page.keyboard.type("/limits");
  await press("Undo");
  await publish(4);
  assert.equal(await stored("demo/rules", 4), await stored("demo/rules", 2));

  step("a conflict has two ways out");
  for (const [theirs, way] of [["disable", "Take theirs"], ["enable", "Put mine on top"]]) {
    await edit("entry/limits", '"mb": 5', '"mb": 7');
    await press("Add to your changes");
    await press("Check your changes");
    await sees("Difference");
    await meridian("flag", theirs, "demo/rules", "limits");
    await publish();
    await sees("has changed since you saw it");
    if (theirs === "disable") await inspect("flags-conflict");
    await press(way);
  }
  await publish(7);
  assert.match(await stored("demo/rules", 7), /"enabled":true,"mb":7/);
}

/** Goes on with the document that `edits` leaves: version 7, in which `entry/limits` is on. */
async function killSwitch({ page, meridian, step, press, sees, publish, edit, stored }) {
  step("an edit that is put on top of a kill switch leaves it off");
  // The test chooses the pins, so that it covers both an older node, which sends none, and a newer one.
  let pins;
  const isQuery = (url) => url.pathname.startsWith("/objects/") && url.search && !url.searchParams.has("dry_run");
  await page.route(isQuery, async (route) => {
    const response = await route.fetch();
    await route.fulfill({ response, json: { ...(await response.json()), pins } });
  });
  await edit("entry/limits", '"mb": 7', `"mb": 25${"\n".repeat(80)}`);
  await press("Add to your changes");
  await page.keyboard.press("Escape");
  await meridian("flag", "disable", "demo/rules", "limits", "--message", "INC-812 <b>charges twice</b>");
  await press("Check 1 change");
  await sees(/The newest version, 8, is by .+: .*INC-812 <b>charges twice<\/b> \(\d+ \w+ \d{4}/);
  await page.keyboard.press("Escape");
  const pin = (id, version, text) => ({ id, cause: "off", version, time_ms: Date.now(), text });
  const text = "on-call switched entry/limits off in version 8: <i>INC-812</i>";
  pins = [pin("entry/limits", 8, text), pin("entry/x1", 8, "about another object")];
  await press("Check 1 change");
  await sees(text);
  await sees("leaves it switched off");
  assert.equal(await page.getByText("about another object").count(), 0);
  const { y, height } = await page.getByRole("button", { name: "Put mine on top" }).boundingBox();
  assert(y + height < page.viewportSize().height, "the buttons are in view");
  await press("Put mine on top");
  await sees("entry/limits: changed");
  await publish(9);
  assert.match(await stored("demo/rules", 9), /"enabled":false,"mb":25/);

  step("an object shows its pin, and a check says that an edit switches it on");
  await edit("entry/limits", /"enabled": false,(\s+"mb")/, '"enabled": true, "Enabled": true,$1');
  await page.locator("#object").getByText(text).waitFor();
  await page.unrouteAll({ behavior: "wait" });
  await press("Add to your changes");
  await press("Check your changes");
  await sees("entry/limits goes on");
  await sees('"Enabled" is not the switch');
  await publish(10);

  step("an undo on top of a kill switch leaves it off too");
  await edit("entry/limits", '"mb": 25', '"mb": 30');
  await press("Add to your changes");
  await press("Check your changes");
  await publish(11);
  await meridian("flag", "disable", "demo/rules", "limits");
  await press("Undo");
  await press("Put mine on top");
  await publish(13);
  assert.match(await stored("demo/rules", 13), /"enabled":false,"mb":25/);
}

async function staged({ page, meridian, step, inspect, press, sees, flip, publish, edit }) {
  step("a change follows the policy, and a kill switch works in the middle");
  await meridian("rollout", "use", "demo/flags", "careful");
  await page.getByLabel("Environment").selectOption("demo/flags");
  await flip("flag/dark_mode");
  await edit("flag/refunds", '"defaultVariant": "on"', '"defaultVariant": "off"');
  await press("Add to your changes");
  await press("Check your changes");
  await sees(/all regions in 20 min.* for at least 30 min/);
  await inspect("flags-check");
  await publish(5);
  await sees("on in ap-south, off elsewhere");
  await press("Undo");
  await press("Abort the rollout of version 5");
  await sees("Version 6 by");

  await flip("flag/dark_mode");
  await press("Check 1 change");
  await publish(7);
  await flip("flag/checkout");
  await press("Check 1 change");
  await sees("Wait until it is done");
  await press("All regions now", "checkbox", "Space");
  await publish(8, "INC-1");
  await sees("Version 9 by");
  await inspect("flags-staged");
  await press("Undo");
  await publish(10);
}
