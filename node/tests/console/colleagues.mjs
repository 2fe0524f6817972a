// Two people edit at once.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";

import { environmentWith, flag, share, USERS } from "./fixtures.mjs";
import { sdkOf } from "./sdks.mjs";

export async function testColleagues(tools) {
  for (const test of [fields, rules, typing, configs, segments, values]) await test(tools);
}

async function twoTabs({ newTab, tokenOf }, project) {
  return [await newTab(await tokenOf(`ann-${project}`, project)), await newTab(await tokenOf(`bob-${project}`, project))];
}

async function edit(tab, field, text, version) {
  await tab.control("textbox", field).fill(text);
  await tab.press("Review and publish");
  await (version ? tab.publish(version, `set to ${text}`) : tab.page.locator("#publish:enabled").waitFor());
}

async function fields(tools) {
  const { cluster, meridian, step } = tools;
  const sdk = sdkOf("flagd", cluster, await environmentWith(tools, "pair/live", { flags: { cart: share(50) } }), "cart", USERS);
  const served = async (percent, description) => {
    assert.equal(JSON.parse(await meridian("get", "pair/live")).flags.cart.metadata.description, description);
    const given = await sdk();
    if (given) assert(Math.abs(given.filter(Boolean).length / 2 - percent) < 9, `not ${percent} %`);
  };
  const [ann, bob] = await twoTabs(tools, "pair");
  for (const tab of [ann, bob]) await tab.open("pair/live", { id: "flag/cart" });

  step("edits of different fields both stay, and the second person confirms the result");
  await edit(ann, "Description", "One page");
  await ann.sees("One page", ann.page.locator("details[open] ins"));
  await edit(bob, "Percentage of users", "5", 2);
  await ann.publish("A colleague has changed cart meanwhile");
  await ann.publish(3);
  await served(5, "One page");

  step("a colleague's publish leaves an open form as it is, and the preview has both edits");
  await bob.sees("Version 3 by");
  await bob.control("textbox", "Percentage of users").fill("6");
  await edit(ann, "Description", "Two pages", 4);
  await bob.sees("Your change is merged");
  await bob.page.keyboard.type("0");
  await bob.sees("60 %", bob.page.locator(".effect .after"));
  await bob.press("Review and publish");
  await bob.publish(5);
  await served(60, "Two pages");
  await bob.page.waitForFunction(() => document.querySelector("[data-key=description]").value === "Two pages");

  step("a conflict names the field and the colleague, and a choice concerns only that field");
  for (const [version, way, percent] of [[6, "Take theirs", 20], [8, "Keep mine", 90]]) {
    await ann.sees(`Version ${version - 1} by`);
    await bob.sees(`Version ${version - 1} by`);
    await Promise.all([ann.page.reload(), bob.page.reload()]);
    await ann.control("textbox", "Description").fill(way);
    await ann.control("textbox", "Percentage of users").fill("90");
    await edit(bob, "Percentage of users", String(14 + version), version);
    await ann.press("Review and publish");
    for (const text of ["both changed cart", "a conflict in targeting", "bob-pair"]) await ann.sees(text, ann.page.getByRole("dialog"));
    await ann.inspect("conflict");
    await ann.press(way);
    await ann.publish(version + 1);
    await served(percent, way);
  }
  for (const { page } of [ann, bob]) await page.close();
}

async function rules(tools) {
  const { meridian, step } = tools;
  const targeting = { if: [{ in: [{ var: "targetingKey" }, ["u-0"]] }, "on", { in: [{ var: "country" }, ["DE"]] }, "on"] };
  await environmentWith(tools, "lists/live", { flags: { beta: flag({ targeting }) } });
  const gets = async (...user) => JSON.parse(await meridian("flag", "try", "lists/live", "beta", ...user, "--output", "json")).published.value;
  const [ann, bob] = await twoTabs(tools, "lists");
  const open = () => Promise.all([ann, bob].map((tab) => tab.open("lists/live", { id: "flag/beta" })));
  const add = (tab, rule, value) => tab.control("group", `Rule ${rule}`).locator("[data-key$='.values']").fill(value);
  const publish = (tab, version) => tab.press("Review and publish").then(() => tab.publish(version));

  step("two people who add users to one list both keep theirs");
  await open();
  await add(ann, 1, "u-1");
  await add(bob, 1, "u-2");
  await publish(bob, 2);
  await publish(ann, 3);
  for (const id of ["u-0", "u-1", "u-2"]) assert.equal(await gets(`id=${id}`), true, id);

  step("two edits of the rules are never mixed, and “Keep mine” gives the author's rules");
  await open();
  await add(ann, 2, "France");
  await add(bob, 2, "Italy");
  await publish(bob, 4);
  await ann.press("Review and publish");
  await ann.press("Keep mine");
  await ann.publish(5);
  assert.deepEqual([await gets("id=x", "country=FR"), await gets("id=x", "country=IT")], [true, false]);

  step("a conflict about the description shows both texts, and a decision does not hold for a later change");
  await open();
  await ann.control("textbox", "Description").fill("by Ann");
  await edit(bob, "Description", "by Bob", 6);
  await ann.press("Review and publish");
  await ann.sees("by Bob", ann.page.locator("dialog del"));
  await ann.sees("by Ann", ann.page.locator("dialog ins"));
  await ann.press("Keep mine");
  await ann.page.locator("#publish:enabled").waitFor();
  await meridian("flag", "delete", "lists/live", "beta", "--accept", "in-use,removed,emptied", "--reason", "a test");
  await ann.publish("both changed beta");

  step("“Keep mine” brings back a flag that the colleague has deleted");
  await ann.sees("deleted", ann.page.locator(".before-after"));
  await ann.press("Keep mine");
  await ann.publish(8);
  assert.equal(await gets("id=u-2"), true);
  for (const { page } of [ann, bob]) await page.close();
}

async function typing(tools) {
  const { meridian, evaluate, put, step } = tools;
  const targeting = { if: [{ in: [{ var: "targetingKey" }, ["u-0"]] }, "on"] };
  const key = await environmentWith(tools, "keys/live", { flags: { beta: flag({ targeting }) } });
  const { page, open, control, press, sees, publish, inspect } = await tools.newTab(await tools.tokenOf("eva", "keys"));
  const hasFocus = (it) => it.and(page.locator(":focus")).waitFor();

  step("a colleague's publishes neither move the field under the caret nor split what is typed");
  await open("keys/live", { id: "flag/beta" });
  await control("textbox", "Values").focus();
  await meridian("flag", "deny", "keys/live", "beta", "bigcorp");
  await sees("The form shows that once you leave its fields");
  await inspect("form-behind");
  await page.keyboard.type("cus");
  await meridian("flag", "allow", "keys/live", "beta", "u-1");
  await sees("u-1", page.locator(".effect"));
  await page.keyboard.type("tomer-123");
  await press("Review and publish");
  await publish(4);
  const users = { "customer-123": true, "u-1": true, bigcorp: false, cus: false, "tomer-123": false };
  for (const [targetingKey, value] of Object.entries(users)) assert.equal(await evaluate(key, "beta", { targetingKey }), value, targetingKey);

  step("the form catches up when the person leaves it");
  await control("button", "Remove bigcorp").focus();
  await meridian("flag", "deny", "keys/live", "beta", "u-2");
  await sees("The form shows that once you leave its fields");
  await control("textbox", "User id").focus();
  await control("button", "Remove u-2").waitFor();
  await hasFocus(control("textbox", "User id"));

  step("a redraw hands on the focus, the typed text and the caret, also of a control without a key");
  await page.evaluate(async () => {
    const { h, redraw } = await import(new URL("html.js", document.querySelector("script").src));
    globalThis.drawNote = (isThere) => redraw(document.getElementById("notices"), h("p", {}, "news"), isThere && h("input", { "aria-label": "Note" }));
    drawNote(true);
  });
  await control("textbox", "Note").pressSequentially("ac");
  await page.keyboard.press("ArrowLeft");
  await page.evaluate(() => [drawNote(true), drawNote(true)]);
  await page.keyboard.type("b");
  assert.equal(await control("textbox", "Note").inputValue(), "abc");
  await page.evaluate(() => drawNote(false));
  await hasFocus(page.locator("#notices"));

  step("the first version of an environment leaves an open dialog alone");
  await meridian("env", "create", "keys/test");
  await open("keys/test");
  await press("New flag");
  await page.keyboard.type("check");
  await put("keys/test", "flagd", JSON.stringify({ flags: { first: flag() } }));
  await sees("Version 1 by");
  await page.keyboard.type("out");
  assert.equal(await control("textbox", "Name").inputValue(), "checkout");
  await page.keyboard.press("Escape");
  await control("link", "first").waitFor();

  step("a view that arrives late leaves the focus in a dialog");
  await press("New flag");
  let answer;
  const answered = new Promise((resolve) => (answer = resolve));
  await page.route(/role=segment/, (route) => answered.then(() => route.fallback()), { times: 1 });
  await press("Create flag");
  await press("Review and publish");
  await control("textbox", "Reason").pressSequentially("la");
  answer();
  await page.locator("#rules").waitFor();
  await page.keyboard.type("te");
  assert.equal(await control("textbox", "Reason").inputValue(), "late");
  await page.close();
}

async function configs(tools) {
  const { meridian, post, step } = tools;
  step("an edit of a Statsig config's rule conflicts with a colleague's new default, and keeps their description");
  await meridian("project", "create", "sign");
  await meridian("env", "create", "sign/live");
  const variants = [{ name: "a", value: '{"text":"hello"}' }, { name: "b", value: '{"text":"hallo"}' }];
  const rules = [{ conditions: [{ kind: "attribute", attribute: "country", operator: "is_one_of", values: ["DE"] }], share: 100, gives: "b" }];
  await post("sign/live", { format: "statsig", create: { banner: { value_type: "json", variants, rules, otherwise: "a", safe_value: "{}" } } });
  const tab = await tools.newTab(await tools.tokenOf("dan", "sign"));
  await tab.open("sign/live", { id: "config/banner" });
  await tab.control("group", "Rule 1").waitFor();
  await tab.control("textbox", /^Value of/).evaluateAll((all) => all.find((it) => it.value.includes("hallo")).focus());
  await tab.page.keyboard.press("Control+A");
  await tab.page.keyboard.insertText('{"text":"servus"}');
  await tab.control("combobox", "Values").fill("Austria");
  await tab.press("Review and publish");
  await tab.page.locator("#publish:enabled").waitFor();
  await post("sign/live", { merge: { "config/banner": { defaultValue: { text: "welcome" }, description: "Greets" } } });
  await tab.publish("a conflict in defaultValue, rules");
  await tab.press("Keep mine");
  await tab.publish(3);
  assert.match(await meridian("flag", "get", "sign/live", "banner"), /Greets/);
  for (const [country, text] of [["AT", "servus"], ["US", "hello"]])
    assert.match(await meridian("flag", "try", "sign/live", "banner", "id=u-1", `country=${country}`), new RegExp(text));
  await tab.page.close();
}

async function segments(tools) {
  const { cluster, step } = tools;
  step("a new Unleash segment keeps its users when a colleague's takes the next number");
  const features = [{ name: "refunds", enabled: true, strategies: [{ name: "flexibleRollout", parameters: { rollout: "0", stickiness: "default", groupId: "refunds" } }] }];
  const key = await environmentWith(tools, "twins/live", { version: 2, features }, "unleash");
  const [ann, bob] = await twoTabs(tools, "twins");
  for (const [tab, name, user] of [[ann, "staff", "u-0"], [bob, "blocked", "u-1"]]) {
    await tab.open("twins/live", { role: "segment" });
    await tab.press("New segment");
    await tab.control("textbox", "Name").fill(name);
    await tab.press("Create segment");
    await tab.control("textbox", "Values").fill(user);
    await tab.sees(user, tab.page.locator(".effect .after"));
    await tab.control("textbox", "User id").fill(user);
    await tab.control("group", "With your changes").waitFor();
  }
  await ann.open("twins/live", { id: "feature/refunds" });
  await ann.press("Add a rule");
  await ann.control("combobox", "Attribute").selectOption("Segment");
  await ann.control("combobox", "Segment").selectOption("staff");
  await ann.press("Review and publish");
  await ann.sees("segment staff", ann.page.locator(".before-after"));
  await bob.press("Review and publish");
  await bob.publish(2);
  await bob.control("link", "blocked").waitFor();
  await ann.publish();
  await ann.sees(/Version 3 is published/);
  assert.deepEqual((await sdkOf("unleash", cluster, key, "refunds", USERS.slice(0, 2))()) ?? [true, false], [true, false]);
  for (const { page } of [ann, bob]) await page.close();
}

async function values(tools) {
  const { meridian, step } = tools;
  step("a schema's error stands at its value, and a change inside a value is shown");
  const limits = flag({ variants: { std: { max_file_mb: 500, note: "x".repeat(200) }, big: { max_file_mb: 900, note: "" } }, defaultVariant: "std" });
  await environmentWith(tools, "store/live", { flags: { limits } });
  const schema = `${process.env.WORK}/schema.json`;
  await writeFile(schema, JSON.stringify({ type: "object", properties: { max_file_mb: { type: "integer" } } }));
  await meridian("schema", "set", "store/live", schema, "--flag", "limits");
  const { page, open, control, press, sees, inspect } = await tools.newTab(await tools.tokenOf("cat", "store"));
  await open("store/live");
  await sees("No safe value", control("table", "Flags"));
  await press("limits", "link");
  const value = control("textbox", "Value of std");
  const text = await value.inputValue();
  await value.fill("");
  await sees("The value is empty", page.locator(".variant .problem"));
  await value.fill(text.replace("500", '"5"'));
  await value.and(page.locator("[aria-invalid]")).waitFor();
  await sees(/max_file_mb.*integer/, page.locator(".variant .problem"));
  await inspect("schema");
  await value.fill(text.replace("500", "5"));
  await press("Review and publish");
  await sees(/max_file_mb": ?5\b/, page.locator("details[open] ins"));
  await page.close();
}
