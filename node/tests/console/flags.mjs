// A product manager's tasks on the flags page, in each format, without a brace. A real SDK gives what the page said.

import assert from "node:assert/strict";

import { sdkOf } from "./sdks.mjs";

const USERS = Array.from({ length: 400 }, (_, index) => ({ id: `u-${index}`, country: index < 300 ? "DE" : "US" }));

/** Reaches each control with the Tab key alone. */
function keyboardOf(page) {
  async function reach(control) {
    await control.waitFor();
    for (let presses = 0; presses < 100; presses += 1) {
      const position = await control.evaluate((it) => document.activeElement.compareDocumentPosition(it));
      if (position === 0) return;
      const precedes = position & 2;
      await page.keyboard.press(precedes ? "Shift+Tab" : "Tab");
    }
    assert.fail(`the Tab key does not reach ${control}`);
  }
  return {
    use: (control, key = "Enter") => reach(control).then(() => page.keyboard.press(key)),
    async type(control, text) {
      await reach(control);
      await page.keyboard.press("Control+A");
      await page.keyboard.insertText(text);
    },
    choose: (control, label) => reach(control).then(() => page.keyboard.type(label)),
  };
}

const MOUSE = { use: (control) => control.click(), type: (control, text) => control.fill(text), choose: (control, label) => control.selectOption({ label }) };

export async function testFlags(tools) {
  for (const format of ["flagd", "statsig", "unleash"]) await tasks(tools, format, format === "statsig");
}

export async function testText({ meridian, newTab, put, step, tokenOf }) {
  step("a text has no flags to edit, and its page follows the versions");
  await meridian("project", "create", "files");
  await meridian("env", "create", "files/nginx");
  await put("files/nginx", "text", "events {}");
  const tab = await newTab(await tokenOf("file-editor", "files"));
  await tab.open("files/nginx");
  await tab.sees("meridian get files/nginx");
  await put("files/nginx", "text", "<b>events</b>");
  await tab.sees("Applications get version 2");
  await tab.inspect("text");
  await tab.page.close();
}

async function tasks({ cluster, meridian, newTab, step, tokenOf }, format, isByKeyboard) {
  const project = `${format}-shop`;
  await meridian("project", "create", project);
  const sdk = {};
  for (const name of ["staging", "production"]) {
    await meridian("env", "create", `${project}/${name}`);
    sdk[name] = sdkOf(format, cluster, (await meridian("key", "create", `${project}/${name}`)).trim(), "new_checkout", USERS);
  }
  let tab, hands;
  async function arrive(person, environment) {
    await tab?.page.close();
    tab = await newTab(await tokenOf(`${person}-${format}`, project));
    hands = isByKeyboard ? keyboardOf(tab.page) : MOUSE;
    await tab.open(`${project}/${environment}`);
  }
  const use = (name, role = "button", within) => hands.use(tab.control(role, name, within), role === "checkbox" ? "Space" : "Enter");
  const type = (name, text, role = "textbox", within) => hands.type(tab.control(role, name, within), text);
  const inspect = (name) => isByKeyboard && tab.inspect(name);
  const usersGet = (words) => tab.sees(words, tab.page.locator(".effect > p:first-child"));
  async function publish(version, reason) {
    await tab.page.locator("#publish:enabled").waitFor();
    await type("Reason", reason);
    await hands.use(tab.page.locator("#publish"));
    await tab.sees(`Version ${version} is published`);
    await tab.sees(`Version ${version} by`);
  }
  /** The SDK gives the flag to this share in Germany, and to no other user. The page says the same of single users. */
  async function sdkAgrees(environment, percent) {
    const given = await sdk[environment]();
    if (!given) return;
    const share = given.slice(0, 300).filter(Boolean).length / 3;
    assert(percent === 0 ? share === 0 : Math.abs(share - percent) < 8, `${share} % instead of ${percent} %`);
    assert(!given.slice(300).includes(true), "a user in the US has it");
    if (percent === 0) return;
    const trial = tab.control("region", "Try a user");
    for (const index of [given.indexOf(false), given.indexOf(true), 300]) {
      await type("Country", USERS[index].country === "DE" ? "Germany" : "US", "combobox", trial);
      await type("User id", USERS[index].id, "textbox", trial);
      await tab.sees(given[index] ? /^on$/ : /^off$/, tab.control("group", "Published").locator(".row", { hasText: /^Published/ }));
    }
  }

  step(`${format}: a new flag reaches no user`);
  await arrive("ann", "staging");
  await use("New flag");
  await type("Name", "new_checkout");
  await type("Description", "One-page checkout");
  await hands.choose(tab.control("combobox", "Your applications use the SDKs of"), format);
  await inspect("flags-new");
  await use("Create flag");
  await use("Review and publish");
  await publish(1, "begin");
  await usersGet("nobody");
  await sdkAgrees("staging", 0);

  step(`${format}: it goes to 10 % in Germany`);
  await use("Add a rule");
  await type("Values", "Germany", "combobox");
  await tab.page.keyboard.press("Enter");
  await type("Percentage of users", "10");
  await tab.sees("10 % in DE", tab.page.locator(".effect .after"));
  await tab.control("group", "With your changes").waitFor();
  await inspect("flags-rules");
  await use("Review and publish");
  await tab.sees("10 % in DE", tab.page.locator(".before-after"));
  await inspect("flags-review");
  await publish(2, "first step");
  await usersGet("10 % in DE");
  await sdkAgrees("staging", 10);

  step(`${format}: it is copied to production, and widened there`);
  await use("Environments", "link");
  await use(/Switch it on there/, "checkbox");
  await inspect("flags-environments");
  await use("Copy to production");
  await tab.sees("Real users", tab.page.getByRole("dialog"));
  await publish(1, "launch");
  await usersGet("10 % in DE");
  await sdkAgrees("production", 10);
  await type("Percentage of users", "60");
  await use("Review and publish");
  await publish(2, "too bold");
  await usersGet("60 % in DE");

  step(`${format}: a colleague finds who did that, restores the former state, and stops it`);
  await arrive("bob", "production");
  await type("Search", "one page", "searchbox");
  await tab.sees("60 % in DE");
  await use("new_checkout", "link");
  await use("History", "link");
  const newest = tab.control("list", "History").getByRole("listitem").first();
  for (const text of [`ann-${format}`, "too bold", "10 % in DE", "60 % in DE"]) await tab.sees(text, newest);
  await use("Difference of version 2");
  await tab.sees("60", newest.locator("ins"));
  await inspect("flags-history");
  await use("Restore version 1");
  await publish(3, "back to ten");
  await use("Rules", "link");
  await usersGet("10 % in DE");
  await sdkAgrees("production", 10);
  await use("Stop for everybody");
  await publish(4, "INC-812");
  await usersGet("nobody");
  await sdkAgrees("production", 0);
  await use("Delete");
  await tab.sees("The document becomes empty");
  await use("Continue anyway");
  await publish(5, "not needed");
  await tab.sees("It does not exist here");
  await tab.page.close();
}
