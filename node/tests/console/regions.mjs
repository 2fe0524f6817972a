// What the page says while regions differ: during a rollout, and when one is cut off.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";

import { environmentWith, flag, USERS } from "./fixtures.mjs";
import { sdkOf } from "./sdks.mjs";

export async function testRegions(tools) {
  const { binary, cluster, env, meridian, newTab, post, step, tokenOf } = tools;
  const { nodes } = JSON.parse(await meridian("status", "--output", "json"));
  const home = nodes.find(({ is_leader }) => is_leader).region;
  const far = nodes.find(({ is_leader }) => !is_leader);
  const key = await environmentWith(tools, "globe/live", { flags: { launch: flag(), pay: flag({ defaultVariant: "on" }) } });
  const isOn = async (name, region) => (await sdkOf("flagd", cluster, key, name, USERS.slice(0, 1), region)())?.[0];
  await meridian("rollout", "policy", "set", "far-first", "--stages", far.region, "--bake", "1h", "--guard", "service-level=off");
  await meridian("rollout", "use", "globe/live", "far-first");
  const { page, open, control, press, sees, publish, inspect } = await newTab(await tokenOf("zoe", "globe"));

  step("a stop during a rollout is complete, and a resume is partial");
  await post("globe/live", { merge: { "flag/launch": { defaultVariant: "on" } } });
  await open("globe/live", { id: "flag/launch" }, home);
  await sees(`So far only in ${far.region}`);
  await press("Stop for everybody");
  await publish("launch is stopped in all regions");
  await page.goto(page.url().replace(/flags\.html.*/, "pending.html?project=globe&environment=live&rollout=2"));
  await sees(/launch was stopped by zoe .*a test/);
  await inspect("pending-rollout-stopped");
  await page.goto(page.url().replace(/pending\.html.*/, "activity.html?project=globe"));
  await sees(/launch: stopped, everybody → nobody[^]*had not reached[^]*launch: stopped/, page.locator(".history > li").first());
  await page.goBack();
  await page.goBack();
  await sees(/^Stopped$/, page.locator(".title"));
  assert.doesNotMatch(await page.locator("#view").innerText(), /only in|other regions/);
  assert.notEqual(await isOn("launch", far.region), true);
  await press("Resume");
  await page.locator("#publish:enabled").or(control("checkbox", /All regions now/)).first().waitFor();
  if (await control("checkbox", /All regions now/).isVisible()) await press(/All regions now/, "checkbox", "Space");
  await sees("only when the running rollout reaches that region", page.locator(".facts"));
  await publish(/is published.* only when the running rollout reaches that region/);
  assert.deepEqual([(await isOn("launch", far.region)) ?? true, (await isOn("launch", home)) ?? false], [true, false]);

  step("a rollout has an address, with its changes");
  await press("Rollout of version 2", "link");
  await sees("launch: nobody → everybody");
  await control("button", "Abort the rollout of globe/live").waitFor();
  await inspect("pending-rollout");

  step("a region that lacks a stop is named on every place, until it has it");
  const drill = spawn(binary, ["drill", "peer-cut", String(far.id), "--for", "5m", "--force", "--yes"], { env, stdio: ["ignore", "ignore", "inherit"] });
  const ended = once(drill, "exit");
  const warning = page.locator("[data-source=arrival]", { hasText: new RegExp(`In live: .*${far.region}.* may not have the kill switch`) });
  try {
    await sees("served version unknown");
    await press("Flags", "link");
    await press("pay is active", "switch", "Space");
    await publish(new RegExp(`pay is stopped, but .*${far.region}`));
    for (const place of ["Activity", "Settings", "Cluster", "Flags"]) {
      await press(place, "link");
      await warning.waitFor();
    }
    await page.reload();
    await warning.waitFor();
    await inspect("stop-missing");
    assert.notEqual(await isOn("pay", home), true);
  } finally {
    drill.kill("SIGINT");
    await ended;
  }
  await page.locator("[data-source=arrival]").waitFor({ state: "detached" });
  assert.notEqual(await isOn("pay", far.region), true);
  await page.close();
}
