// The flags page with bad input, colleagues, rollouts and lost answers.

import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";

import { environmentWith, flag } from "./fixtures.mjs";

const STAFF = { ends_with: [{ var: "email" }, "@example.com"] };
const MARKUP = "<img src=x onerror=alert(1)>";

export async function testTrouble(tools) {
  const { meridian, put, newTab, tokenOf } = tools;
  await meridian("project", "create", "web");
  for (const name of ["staging", "live", "settings"]) await meridian("env", "create", `web/${name}`);
  const flags = { checkout: flag({ defaultVariant: "on" }), banner: flag() };
  await put("web/live", "flagd", JSON.stringify({ flags }));
  const refunds = flag({ targeting: { if: [{ $ref: "staff" }, "on", "off"] } });
  await put("web/staging", "flagd", JSON.stringify({ flags: { ...flags, refunds }, $evaluators: { staff: STAFF } }));
  const tab = await newTab(await tokenOf("cy", "web"));
  for (const test of [badInput, copies, colleagues, rollout, stopsAndAborts, resumes, faults, plainJson, statsigSegment]) await test({ ...tools, ...tab });
  await tab.page.close();
  await promotion(tools);
  await leftovers(tools);
}

async function promotion({ meridian, newTab, tokenOf, step }) {
  step("a copy says what it keeps, and replaces a live rule only on request");
  await meridian("project", "create", "promo");
  for (const name of ["staging", "live"]) await meridian("env", "create", `promo/${name}`);
  await meridian("flag", "create", "promo/staging", "cart", "--format", "flagd", "--when", "country=DE");
  await meridian("flag", "copy", "promo/staging", "promo/live", "cart", "--on");
  await meridian("flag", "deny", "promo/live", "cart", "customer-900");
  await meridian("flag", "rule", "remove", "promo/staging", "cart", "1");
  await meridian("flag", "rule", "add", "promo/staging", "cart", "--when", "country=FR");
  const { page, open, press, sees, publish } = await newTab(await tokenOf("di", "promo"));
  await open("promo/live", { from: "staging" });
  await press("cart", "checkbox", "Space");
  await press("Copy 1 to live");
  await sees(/country is DE.*country is FR.*Also copy who gets it/);
  await press(/Also copy who gets it/, "checkbox", "Space");
  await press("Copy 1 to live");
  await sees(/keeps its 1 named user/, page.getByRole("dialog"));
  await publish(3);
  assert.match(await meridian("flag", "rule", "list", "promo/live", "cart"), /customer-900[^]*FR/);
  await page.close();
}

async function leftovers(tools) {
  const { post, evaluate, step } = tools;
  const german = flag({ targeting: { if: [{ in: [{ var: "country" }, ["DE"]] }, "on"] } });
  const key = await environmentWith(tools, "fair/live", { flags: { german, cart: flag(), sale: flag() }, $evaluators: { staff: STAFF } });
  const { page, open, control, press, sees, inspect } = await tools.newTab(await tools.tokenOf("flo", "fair"));

  step("the list is filtered by the verdicts of the command");
  const { flags } = JSON.parse(await tools.meridian("flag", "unused", "fair/live", "--output", "json"));
  assert.deepEqual(flags.map(({ verdict }) => verdict), Array(3).fill("no_evidence"));
  await open("fair/live");
  await control("table", "Flags").getByTitle(flags[0].why).first().waitFor();
  await control("combobox", "Use").selectOption("not_seen");
  await sees("Nothing matches");
  await control("combobox", "Use").selectOption("no_evidence");
  await page.reload();
  await sees("3 results");
  await inspect("flags-use");

  step("a country's code is tried as it is typed, and its name as the code");
  await open("fair/live", { id: "flag/german" });
  for (const [typed, country] of [["DE", "DE"], ["de", "de"], ["Germany", "DE"]]) {
    await control("combobox", "Country").fill(typed);
    const isOn = await evaluate(key, "german", { targetingKey: "u-0", country });
    await sees(isOn ? /^on$/ : /^off$/, control("group", "Published"));
  }
  await sees("Germany is tried as DE");

  step("the reason of a discarded change is not offered for the next one");
  await control("textbox", "Description").fill("first");
  await press("Review and publish");
  await control("textbox", "Reason").fill("for the first");
  await page.keyboard.press("Escape");
  await press("Discard changes");
  await open("fair/live", { id: "evaluator/staff" });
  await sees(/^segment$/, page.locator(".title"));
  await control("textbox", /^Values?$/).fill("@example.org");
  await press("Review and publish");
  assert.equal(await control("textbox", "Reason").inputValue(), "");
  await press("Schedule for later", "checkbox", "Space");
  await inspect("flags-schedule");

  step("the dialog of a stop names each flag of a schedule that it drops");
  const switchOn = { defaultVariant: "on" };
  await post("fair/live", { merge: { "flag/cart": switchOn, "flag/sale": switchOn }, queue: true, not_before_ms: Date.now() + 3_600_000 });
  await open("fair/live", { id: "flag/cart" });
  await press("Stop for everybody");
  await sees(/flag\/cart, flag\/sale, which .* is dropped/, page.getByRole("dialog"));
  await inspect("flags-stop-drops");
  await page.close();
}

/** The message that describes a field. */
async function complaint(page, field, pattern) {
  await field.and(page.locator("[aria-invalid]")).waitFor();
  assert.match(await page.locator(`#${await field.getAttribute("aria-describedby")}`).textContent(), pattern);
}

async function badInput({ page, step, open, control, press, sees, publish, inspect }) {
  step("bad input gets a message at its field, and stays after a reload");
  await open("web/staging");
  await press("New flag");
  await control("textbox", "Name").fill("checkout");
  await control("textbox", "Description").fill(MARKUP);
  await press("Create flag");
  await complaint(page, control("textbox", "Name"), /exists/);
  await page.reload();
  await press("New flag");
  await control("textbox", "Name").fill("prices");
  await press("Create flag");
  await press("Add a rule");
  const [values, share] = [control("combobox", "Values"), control("textbox", "Percentage of users")];
  await complaint(page, values, /value/i);
  await values.fill("Narnia");
  await sees(/Narnia/, page.locator(".problem"));
  await values.fill("France, de");
  await share.fill("ten");
  await complaint(page, share, /number/);
  await share.fill("150");
  await sees(/150|100/, page.locator(".problem").filter({ hasNotText: "is a number" }));
  await page.reload();
  await complaint(page, share, /100/);
  await control("button", "Remove France").waitFor();
  assert.equal(await control("textbox", "Description").inputValue(), MARKUP);
  await inspect("flags-problems");
  await press("Review and publish");
  await sees(/^Rule 1: /);
  // The page draws the form anew between the selection and the typing.
  let answer;
  const selected = new Promise((resolve) => (answer = resolve));
  await page.route(/role=segment/, (route) => selected.then(() => route.fallback()), { times: 1 });
  await press("Open prices", "link");
  const oldField = await share.elementHandle();
  await oldField.selectText();
  answer();
  await oldField.waitForElementState("hidden");
  await page.keyboard.insertText("12,5 %");
  await sees(/12\.5 % in FR/);

  await press("Review and publish");
  await publish(2, MARKUP);
  await press("History", "link");
  await sees(MARKUP, control("list", "History"));
  await press("All flags", "link");
  await sees(MARKUP, control("table", "Flags"));
  assert.equal(await page.locator("main img").count(), 0);
}

async function copies({ page, meridian, step, open, control, press, sees, publish, inspect }) {
  step("a copy brings its segment, and is refused without it");
  await press("Compare", "link");
  await sees("Also copies staff");
  await press("refunds", "checkbox", "Space");
  await inspect("flags-compare");
  await press("Copy 1 to live");
  await press("Discard the change of staff");
  await sees(/staff/, page.getByRole("dialog").locator(".findings"));
  await page.keyboard.press("Escape");
  await press("Copy 1 to live");
  await publish(2);
  await open("web/live", { search: "refunds" });
  await sees("the default in the code (disabled)");

  step("a change of a segment names the flags that it reaches, and a rule can use a segment");
  await open("web/staging", { id: "flag/banner" });
  await press("Add a rule");
  await control("combobox", "Attribute").selectOption("Segment");
  await control("combobox", "Segment").selectOption("staff");
  await sees(/segment staff/, page.locator(".effect .after"));
  await press("Discard changes");
  await control("group", "Rule 1").waitFor({ state: "detached" });
  await open("web/staging", { id: "evaluator/staff" });
  await control("textbox", /^Values?$/).fill("@example.org");
  await press("Review and publish");
  await sees("; also reaches ");
  await publish(3);

  step("a new segment and a new text flag that uses it are published together");
  await open("web/live", { role: "segment" });
  await press("New segment");
  await control("textbox", "Name").fill("beta");
  await press("Create segment");
  await control("textbox", "Values").fill("u-1, u-2");
  await sees("u-2", page.locator(".effect .after"));
  await open("web/live");
  await press("New flag");
  await control("textbox", "Name").fill("greeting");
  await press("Text", "radio", "Space");
  await press("Create flag");
  await press("Add a value");
  await page.keyboard.insertText('Say "hi"');
  await control("textbox", /^Name of value/).last().fill("hi");
  await page.keyboard.press("Tab");
  await control("textbox", "Value of hi").waitFor();
  await press("Add a rule");
  await control("combobox", "Attribute").selectOption("Segment");
  await control("combobox", "Segment").selectOption("beta");
  await control("combobox", "Gives").selectOption("hi");
  await control("textbox", "User id").fill("u-2");
  await sees(/hi/, control("group", "With your changes").locator(".gets"));
  await inspect("flags-values");
  await press("Review and publish");
  await publish(3);
  assert.equal(JSON.parse(await meridian("get", "web/live")).flags.greeting.variants.hi, 'Say "hi"');
}

async function colleagues({ page, meridian, step, open, control, press, sees, publish, inspect }) {
  step("an edit leaves a colleague's stop in force, and lifting the stop needs a tick");
  await open("web/staging", { id: "flag/prices" });
  await control("textbox", "Percentage of users").fill("25");
  await meridian("flag", "disable", "web/staging", "prices", "--now", "--reason", "INC-812 <b>charges twice</b>");
  await sees("INC-812 <b>charges twice</b>");
  await press("Review and publish");
  await publish(5);
  const rules = async () => JSON.stringify(JSON.parse(await meridian("get", "web/staging")).flags.prices.targeting);
  assert.match(await rules(), /^\{"if":\[true,/);
  await press("Switch on");
  await sees("Switches it ON");
  await publish();
  await control("checkbox", /although .*INC-812/).and(page.locator(":focus")).waitFor();
  await inspect("flags-pin");
  await page.keyboard.press("Space");
  await publish(6);
  assert.doesNotMatch(await rules(), /^\{"if":\[true,/);
}

async function rollout({ page, cluster, meridian, step, open, control, press, sees, publish, inspect }) {
  step("a change waits in the queue behind a rollout, and a stop does not");
  await meridian("rollout", "policy", "set", "slow", "--stages", "ap-south", "--bake", "10m", "--guard", "service-level=off");
  await meridian("rollout", "use", "web/live", "slow");
  const describe = async (id) => {
    await open("web/live", { id });
    await control("textbox", "Description").fill("for the sale");
    await press("Review and publish");
  };
  await describe("flag/banner");
  await sees("It goes in stages");
  await publish(4);
  await sees("has reached ap-south");
  await sees("So far only in ap-south");
  await describe("flag/refunds");
  await sees("It waits in the queue");
  await control("button", "Queue for live").waitFor();
  await publish("Queued.");
  await sees("begins as soon as no rollout runs");
  assert.match(await meridian("queue", "list", "web/live"), /flag\/refunds/);

  await press("All flags", "link");
  const place = () => control("table", "Flags").boundingBox();
  // An unpublished edit must not take the stop into the queue.
  await press("greeting", "link");
  await control("textbox", "Description").fill("not ready");
  await press("All flags", "link");
  const before = await place();
  await press("checkout is active", "switch", "Space");
  await publish("checkout is stopped in all regions", "INC-9");
  await sees(/^Pinned by cy: INC-9$/);
  assert.equal((await place()).y, before.y, "news does not move the rows");
  for (const endpoint of Object.values(cluster.grpc))
    assert.match(JSON.stringify(JSON.parse(await meridian("get", "web/live", "--endpoints", endpoint)).flags.checkout), /"if":\[true,"off"/);
  await sees("1 unpublished change");
  const resume = control("button", "Resume checkout");
  assert(await resume.evaluate((it) => it.scrollWidth <= it.clientWidth), "the label fits");
  await inspect("flags-list");
}

async function stopsAndAborts({ page, meridian, put, step, open, control, press, sees, publish, inspect }) {
  step("a share before another rule gets a hint");
  await meridian("env", "create", "web/eu");
  await put("web/eu", "flagd", JSON.stringify({ flags: { cart: flag({ defaultVariant: "on" }), gift: flag({ defaultVariant: "on" }), sale: flag() } }));
  await open("web/eu", { id: "flag/sale" });
  const hint = page.getByText("skip the rules below");
  await press("Add a rule");
  await control("combobox", "Values").fill("de");
  await control("textbox", "Percentage of users").fill("10");
  assert.equal(await hint.count(), 0, "the last rule hides none");
  await press("Add a rule");
  await sees("The other 90 % of these users skip the rules below", control("group", "Rule 1"));
  await inspect("flags-share-hint");
  await control("textbox", "Percentage of users").first().fill("100");
  assert.equal(await hint.count(), 0);
  await press("Remove rule 2");

  step("the notice after a publish names a stop from after the review");
  await control("textbox", "Percentage of users").fill("25");
  await press("Review and publish");
  await sees("25 % in DE", page.getByRole("dialog"));
  await meridian("flag", "stop", "web/eu", "sale", "--now", "--reason", "INC-30");
  await publish(/Version 3 is published.* sale is still stopped by .*: INC-30/);

  step("an abort names the flags that it switches back on, leaves a stop, and needs a tick");
  await meridian("rollout", "use", "web/eu", "slow");
  await meridian("flag", "disable", "web/eu", "cart", "-m", "INC-31 <b>twice</b>");
  await meridian("flag", "stop", "web/eu", "gift", "--now", "--reason", "INC-32");
  const isOff = async (name) => /"if":\[true,|DISABLED/.test(JSON.stringify(JSON.parse(await meridian("get", "web/eu")).flags[name]));
  const dialog = page.getByRole("dialog");
  await press("Cluster", "link");
  await sees(/web\/eu, version 4 \(now 6\)/);
  await page.route("**/objects/**", (route) => route.abort());
  await press("Abort the rollout of web/eu");
  await sees("cannot find out whether the abort switches a stopped flag back on");
  await control("checkbox", "Abort anyway").waitFor();
  await page.keyboard.press("Escape");
  await page.unroute("**/objects/**");

  // The operator is faster than the check.
  let answer;
  const answered = new Promise((resolve) => (answer = resolve));
  await page.route("**/objects/**", (route) => answered.then(() => route.continue()));
  await press("Abort the rollout of web/eu");
  await control("textbox", "Reason").fill("wrong rollout");
  await page.keyboard.press("Enter");
  answer();
  await control("checkbox", "Switch it back on").and(page.locator(":focus")).waitFor();
  await page.unroute("**/objects/**");
  assert.match(await dialog.getByRole("listitem").textContent(), /^cart, switched off by .*: INC-31 <b>twice<\/b>$/);
  assert(await isOff("cart"));
  await inspect("rollout-abort");
  await press("Switch it back on", "checkbox", "Space");
  await press("Abort");
  await dialog.waitFor({ state: "hidden" });
  assert.deepEqual([await isOff("cart"), await isOff("gift")], [false, true]);
  await inspect("rollout-aborted");

  step("the dialog of a stop shows no command");
  await open("web/eu", { id: "flag/cart" });
  // A node warns of a stop only in rare states, such as a full list of pins.
  const isDryRun = (url) => url.pathname.startsWith("/objects/") && url.searchParams.has("dry_run");
  await page.route(isDryRun, async (route) => {
    const response = await route.fetch();
    const warnings = [{ rule: "pin/full", path: "$", message: "the pins are full: run `meridian pin list web/eu`" }];
    await route.fulfill({ response, json: { ...(await response.json()), warnings } });
  });
  await press("Stop for everybody");
  await sees("Notes for developers");
  await page.unroute(isDryRun);
  assert.doesNotMatch(await dialog.innerText(), /meridian |warning/);
  await inspect("flags-stop");
  await page.keyboard.press("Escape");

  step("a stop during a rollout reaches all regions");
  await meridian("flag", "disable", "web/eu", "cart", "--again");
  await press("Stop for everybody");
  await publish("cart is stopped in all regions", "INC-33");
  await sees(/^Stopped$/, page.locator(".title"));
}

async function faults({ page, meridian, put, step, open, control, press, sees, inspect }) {
  step("a flag that nodes cannot evaluate is marked, and the form writes no such value");
  const feature = (name, constraint) => ({ name, enabled: true, strategies: [{ name: "default", constraints: [constraint] }] });
  const features = [
    feature("launch", { contextName: "currentTime", operator: "DATE_AFTER", value: "2026-01-31" }),
    feature("folders", { contextName: "path", operator: "STR_STARTS_WITH", values: ["D:"] }),
  ];
  await meridian("env", "create", "web/features");
  await put("web/features", "unleash", JSON.stringify({ version: 2, features }));
  await open("web/features");
  await sees("Fault", page.getByRole("row", { name: /launch/ }));
  await inspect("flags-fault");
  await press("launch", "link");
  await sees(/launch is off for all users of browsers/, page.locator(".notice"));
  await inspect("flag-fault");
  await open("web/features", { id: "feature/folders" });
  await control("combobox", "Values").or(control("textbox", "Values")).fill("C:\\");
  await sees(/remove its last backslash/);
  await inspect("flag-unreadable");
  await press("Discard changes");
}

async function resumes({ page, meridian, put, step, open, control, press, sees, publish, inspect }) {
  step("a stop of a text flag asks for its value, and Undo resumes it");
  await meridian("env", "create", "web/banks");
  const bank = flag({ variants: { old: "old-bank", new: "new-bank" }, defaultVariant: "new" });
  await put("web/banks", "flagd", JSON.stringify({ flags: { bank, cart: flag({ state: "DISABLED" }) } }));
  const served = async (environment) => JSON.parse(await meridian("get", environment));
  await open("web/banks", { id: "flag/bank" });
  await press("Stop for everybody");
  await sees("This flag has no safe value");
  await inspect("flags-stop-value");
  await control("combobox", "All users get").selectOption("old");
  await sees('"old-bank" (forced)');
  await publish("bank is stopped in all regions", "INC-40");
  assert.deepEqual((await served("web/banks")).flags.bank.targeting, { if: [true, "old"] });
  await press("History", "link");
  await press("Undo version 2");
  await publish(3);
  assert.deepEqual((await served("web/banks")).flags.bank, bank);

  step("a flag that is only off can be stopped");
  await open("web/banks", { id: "flag/cart" });
  await sees(/^Off$/, page.locator(".title"));
  await control("button", "Stop for everybody").waitFor();

  step("a new text flag gets its safe value");
  await open("web/banks");
  await press("New flag");
  await control("textbox", "Name").fill("greeting");
  await control("radio", "Text").check();
  await control("textbox", "Safe value").fill("hello");
  await press("Create flag");
  await press("Review and publish");
  await publish(4);
  const { greeting } = (await served("web/banks")).flags;
  assert.equal(greeting.variants[greeting.meridianSafeValue], "hello");
  await open("web/banks");
  await sees('Safe value: "hello"', control("table", "Flags"));

  step("a new flag has no safe value unless one is typed");
  await press("New flag");
  await control("textbox", "Name").fill("farewell");
  await control("radio", "Text").check();
  await press("Create flag");
  await press("Review and publish");
  await publish(5);
  assert.equal((await served("web/banks")).flags.farewell.meridianSafeValue, undefined);

  step("a rule of Unleash shows its variants, and can give one of them");
  await meridian("env", "create", "web/sales");
  const variants = ["spring", "summer"].map((name) => ({ name, weight: 500, payload: { type: "string", value: `${name} sale` } }));
  const strategies = [{ name: "flexibleRollout", parameters: { rollout: "20", groupId: "sale" }, variants }];
  await put("web/sales", "unleash", JSON.stringify({ version: 2, features: [{ name: "sale", enabled: true, strategies }] }));
  await open("web/sales", { id: "feature/sale" });
  await sees('also get variants spring ("spring sale") for 50 %');
  await control("combobox", "Variants").selectOption({ label: "summer: summer sale" });
  await inspect("flags-variants");
  await press("Review and publish");
  await publish(2);
  const [given] = (await served("web/sales")).features[0].strategies;
  assert.deepEqual(given.variants, [
    { ...variants[1], weight: 1000, stickiness: "default" },
    { ...variants[0], weight: 0 },
  ]);

  step("the page names git as the owner, offers the text to commit, and stops a nested flag");
  await mkdir(`${process.env.WORK}/configs/web`, { recursive: true });
  await writeFile(`${process.env.WORK}/configs/web/app.json`, '{"features": {"cart": true}, "limits": {"timeout": 800}}');
  await meridian("apply", `${process.env.WORK}/configs`);
  await open("web/app", { id: "entry/limits" });
  await sees("Git owns this environment");
  await control("textbox", "Definition, as JSON").fill('{"timeout": "8s"}');
  await press("Review and publish");
  for (const text of ["timeout: 800", 'timeout: "8s"', "The text to commit"]) await sees(text, page.getByRole("dialog"));
  await inspect("flags-git");
  await page.keyboard.press("Escape");
  await press("Discard changes");
  await open("web/app", { id: "entry/features" });
  await press("features.cart", "link");
  await press("Stop for everybody");
  await publish("features.cart is stopped in all regions", "INC-41");
  assert.equal((await served("web/app")).features.cart, false);
  await press("Resume");
  await publish(3);
  assert.equal((await served("web/app")).features.cart, true);
}

async function plainJson({ page, meridian, put, step, open, control, press, sees, publish }) {
  step("names stay text, and the search is in the address");
  const name = `${MARKUP}\u202egnp.\u001b[2J\n../?&#%${"w".repeat(60)}`;
  const many = Array.from({ length: 60 }, (_, index) => `"x${index}":1`);
  const limits = '{"z":12345678901234567890,"10":1.0,"2":{"enabled":true},"enabled":true,"mb":5}';
  const original = `{"limits":${limits},${JSON.stringify(name)}:{"enabled":true},${many.join()}}`;
  await put("web/settings", "json", original);
  await open("web/settings");
  await press("Show more");
  await sees(/^6\d results/);
  await page.keyboard.type("/IM");
  await sees(/^2 results/);
  await page.reload();
  await sees(/^2 results/);
  await press(/^<img.*\\u202egnp\.\\u001b\[2J/, "link");
  await page.getByRole("heading", { name: MARKUP }).waitFor();
  await page.goBack();

  step("an edit as JSON keeps numbers and order, and a lost answer is looked up");
  await press("limits", "link");
  const text = control("textbox", "Definition, as JSON");
  const edited = (await text.inputValue()).replace('"mb": 5', '"mb": 6');
  await text.fill("null");
  await complaint(page, text, /Delete/);
  await text.fill(`${edited},`);
  await page.reload();
  await complaint(page, text, /not valid JSON/);
  await text.fill(edited);
  let requests = 0;
  await page.route((url) => url.pathname.startsWith("/objects/") && !url.search, async (route) => {
    requests += 1;
    await route.fetch();
    await route.abort();
  });
  await page.route("**/console/outcome", (route) => route.abort());
  await press("Review and publish");
  await publish("may or may not have been made");
  await page.reload();
  await sees("may or may not have been made");
  await page.unroute("**/console/outcome");
  await sees("Your change of limits in web/settings was made, as version 2");
  assert.equal(requests, 1);
  assert.equal((await meridian("get", "web/settings")).trim(), original.replace('"mb":5', '"mb":6'));
  await page.locator("#draft").waitFor({ state: "hidden" });
}

async function statsigSegment({ page, meridian, step, open, control, press, sees }) {
  step("a new Statsig segment has a preview, and a user can be tried with it");
  await meridian("env", "create", "web/gates");
  await meridian("flag", "create", "web/gates", "cart", "--format", "statsig");
  await open("web/gates", { role: "segment" });
  await press("New segment");
  await control("textbox", "Name").fill("beta");
  await press("Create segment");
  await control("textbox", "Values").fill("u-1");
  await sees("u-1", page.locator(".effect .after"));
  await control("textbox", "User id").fill("u-1");
  await control("group", "With your changes").waitFor();
}
