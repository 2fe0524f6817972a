// From a cluster without projects to a flag that an SDK reads, without a command.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { createInterface } from "node:readline";

/** The first line that a snippet prints. Null if its SDK is not installed. */
async function output(format, language, code) {
  const place = `${process.env.TARGET}/sdk-${format}-${language.toLowerCase()}`;
  if (language !== "curl" && !existsSync(`${place}/installed`)) {
    console.log(`SKIPPED: the ${language} SDK of ${format} is not there, node/tests/sdk/run.sh installs it`);
    return null;
  }
  const [program, option] = { Node: [process.execPath, "-e"], Python: [`${place}/bin/python`, "-c"], curl: ["sh", "-c"] }[language];
  const env = { PATH: process.env.PATH, NODE_PATH: `${place}/node_modules`, PYTHONUNBUFFERED: "1", TMPDIR: process.env.WORK, HOME: process.env.WORK };
  const child = spawn(program, [option, code], { env, stdio: ["ignore", "pipe", "pipe"], timeout: 60_000 });
  let errors = "";
  child.stderr.on("data", (text) => (errors += text));
  const { value } = await createInterface(child.stdout)[Symbol.asyncIterator]().next();
  child.kill("SIGKILL");
  return value ?? assert.fail(errors);
}

export async function testSettings(tools) {
  const { cluster, meridian, newTab } = tools;
  for (const { name, environments } of JSON.parse(await meridian("project", "list", "--output", "json")).projects) {
    for (const environment of environments) await meridian("env", "delete", `${name}/${environment.name}`, "--force", "--reason", "a test");
    await meridian("project", "delete", name);
  }
  // A follower passes each change on to the leader.
  const { region } = JSON.parse(await meridian("status", "--output", "json")).nodes.find(({ is_leader }) => !is_leader);
  const tab = await newTab(cluster.operator_token);
  await tab.visit("flags.html", region);
  const all = { ...tools, ...tab };
  await firstProject(all);
  for (const format of ["flagd", "statsig", "unleash"]) await firstFlag(all, format);
  await revocations(all);
  await rights(all);
  await tab.page.close();
}

async function create({ page, control, press }, noun, name) {
  await press(`New ${noun}`);
  await control("textbox", "Name").fill(name);
  await page.keyboard.press("Enter");
}

async function firstProject(tab) {
  const { page, step, sees, inspect } = tab;
  step("an admin creates the first project");
  await sees("No project yet");
  await inspect("no-project");
  await create(tab, "project", "Bad name");
  await sees("Nothing was changed");
  await page.keyboard.press("Escape");
  await create(tab, "project", "shop");
  await sees("No environment yet");
  await inspect("no-environment");
}

async function firstFlag(tab, format) {
  const { page, step, control, press, sees, publish, inspect } = tab;
  step(`${format}: a new environment, flag and key, whose snippets print the flag`);
  await press("Settings", "link");
  await press("Environments", "link");
  await create(tab, "environment", format);
  await press(format, "link");
  await create(tab, "flag", "hello");
  await control("combobox", "Your applications use the SDKs of").selectOption(format);
  await press("Create flag");
  await press("Add a rule");
  await press("Remove the condition");
  await press("Review and publish");
  await publish(1);
  await press("Connect an SDK", "link");
  await sees(`No SDK key in ${format} yet`);
  await create(tab, "SDK key", "orders");
  await sees("Waiting for the first client");
  const secret = await control("group", "SDK key").textContent();
  for (const [title, expected] of [[`Node, ${format}`, /^true$/], [`Python, ${format}`, /^True$/], ["curl", /^\{/]]) {
    await control("combobox", "Connect with").selectOption(title);
    const printed = await output(format, title.split(",")[0], await control("group", "Code").textContent());
    if (printed !== null) assert.match(printed, expected, title);
    if (format === "flagd" && title.startsWith("Node")) await inspect("new-key");
  }
  await sees("The first client has connected");
  await press("Done");
  await sees("last used");
  assert(!(await page.evaluate(() => document.body.innerHTML + JSON.stringify(sessionStorage))).includes(secret), "it is shown once");
}

async function revocations({ page, meridian, step, control, press, sees, inspect }) {
  const confirm = (label) => control("button", label, page.getByRole("dialog")).press("Enter");
  step("a key is revoked, approvals are turned on, and an environment in use is deleted and restored");
  await inspect("keys");
  await press("Revoke orders");
  await confirm("Revoke");
  await sees("No SDK key in unleash yet");
  await press("Environments", "link");
  await press("Approvals in flagd", "switch", "Space");
  await confirm("Turn on");
  await control("switch", "Approvals in flagd").and(page.locator(":checked")).waitFor();
  await press("Delete statsig");
  await control("textbox", "Reason").fill("not needed");
  await confirm("Delete");
  await sees("may be in use");
  await press(/although clients/, "checkbox", "Space");
  await inspect("delete-environment");
  await confirm("Delete");
  await control("button", "Restore shop/statsig").waitFor();
  await inspect("environments");
  await press("Restore shop/statsig");
  await confirm("Restore");
  await control("link", "statsig").waitFor();
  await press("Projects", "link");
  await control("button", "Restore demo").waitFor();
  await inspect("projects");
  const audit = await meridian("audit", "tail", "--output", "json");
  for (const text of ["create-key", "revoke-key", "not needed"]) assert(audit.includes(text), text);
}

async function rights({ meridian, newTab, tokenOf, step }) {
  step("a publisher sees the settings, gets no buttons, and sees a new environment without a reload");
  const { page, visit, control, sees } = await newTab(await tokenOf("pat", "shop"));
  await visit("settings.html?project=shop&environment=flagd");
  await sees("orders");
  assert.equal(await page.locator("main").getByRole("button").count(), 0);
  await visit("flags.html?project=shop");
  await sees("hello");
  await meridian("env", "create", "shop/late");
  await control("link", "late").waitFor();
  await page.close();
}
