// Takes the pictures of the manual: a shop's flags, and the cluster while it is busy.

import { spawn } from "node:child_process";
import { join } from "node:path";

const attribute = (attribute, operator, ...values) => ({ kind: "attribute", attribute, operator, values });
const inCountries = (...codes) => attribute("country", "is_one_of", ...codes);
const inSegment = (name) => ({ kind: "segment", segment: `evaluator/${name}` });
const on = (share, ...conditions) => ({ conditions, share, gives: "on" });
const flag = (description, ...rules) => ({ kind: "flag", value_type: "boolean", description, rules });
const segment = (condition) => ({ kind: "segment", value_type: "boolean", rules: [on(100, condition)] });

/** Each is one release, by its author. */
const CHANGES = [
  ["ravi", "our people", { create: { staff: segment(attribute("email", "ends_with", "@example.com")), beta: segment(attribute("plan", "is_one_of", "beta")) } }],
  ["ravi", "done", { create: { dark_mode: flag("Dark colours in the app", on(100)) } }],
  ["mei", "for the spring", { create: { gift_cards: flag("Sell and redeem gift cards") } }],
  ["ravi", "support first", { create: { instant_refunds: flag("Refund before the parcel is back", on(100, inSegment("staff"))) } }],
  ["mei", "half and half", { create: { search_ranking_v2: flag("Rank results by what sells", on(50)) } }],
  ["mei", "launch", { create: { pay_later: flag("Pay in three instalments", on(100, inCountries("SE", "NO"))) } }],
  ["ann", "launch", { create: { free_shipping_banner: flag("Free shipping from 50 €", on(100, inCountries("FR", "BE"))) } }],
  ["on-call", "", { active: { "flag/pay_later": false }, now_reason: "INC-812, charges twice" }],
  ["ann", "first step", { create: { one_page_checkout: flag("Address, delivery and payment on one page", on(100, inSegment("staff")), on(10, inCountries("DE"))) } }],
];

/** As an SDK sends it. */
function events() {
  const exposure = (user, gate) => ({
    eventName: "statsig::gate_exposure",
    user: { userID: user },
    metadata: { gate, ruleID: "2Tf", gateValue: "true" },
  });
  const bought = (user, value) => ({ eventName: "bought", value, user: { userID: user } });
  return [exposure("ada", "checkout"), bought("ada", 12.5), exposure("bob", "new_search"), exposure("cy", "checkout"), bought("cy", 7)];
}

export async function takeScreenshots(tools) {
  await flags(tools);
  await cluster(tools);
}

/** In light and dark, on a desktop and a phone. */
async function shoot(page, directory, name, { height = 800, fullPage = false } = {}) {
  await page.evaluate(() => document.activeElement.blur());
  for (const [size, viewport] of [["-phone", { width: 390, height: 844 }], ["", { width: 1280, height }]]) {
    await page.setViewportSize(viewport);
    await page.evaluate(() => scrollTo(0, 0));
    for (const [suffix, colorScheme] of [["-dark", "dark"], ["", "light"]]) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: join(directory, `${name}${size}${suffix}.png`), fullPage });
    }
  }
}

async function flags({ meridian, post, put, newTab, tokenOf, directory }) {
  await meridian("project", "create", "shop");
  const tokens = {};
  for (const name of new Set(CHANGES.map(([author]) => author))) tokens[name] = await tokenOf(name, "shop");
  for (const environment of ["staging", "production"]) {
    await meridian("env", "create", `shop/${environment}`);
    await meridian("key", "create", `shop/${environment}`);
    await put(`shop/${environment}`, "flagd", '{"flags": {}}');
    for (const [author, message, change] of CHANGES) await post(`shop/${environment}`, { ...change, message }, tokens[author]);
  }
  const { page, open, control, press, sees } = await newTab(tokens.ann, { deviceScaleFactor: 1.5 });
  await open("shop/staging");
  await sees("just now", control("table", "Flags"));
  await shoot(page, directory, "flag-list", { height: 740 });

  await open("shop/production", { id: "flag/one_page_checkout" });
  const rule = control("group", "Rule 2");
  await control("combobox", "Values", rule).fill("Austria");
  await page.keyboard.press("Enter");
  await control("textbox", "Percentage of users", rule).fill("25");
  await sees("25 % in", page.locator(".effect .after"));
  await control("combobox", "Country").fill("Austria");
  await control("textbox", "Email").fill("eva@mail.example");
  for (let number = 17; ; number += 1) {
    const tried = page.waitForResponse((response) => response.request().postData()?.includes(`"u-${number}"`));
    await control("textbox", "User id").fill(`u-${number}`);
    if ((await (await tried).json()).changed.value) break;
  }
  await sees(/^on$/, control("group", "With your changes"));
  await shoot(page, directory, "flags", { height: 902 });
  await press("Review and publish");
  await page.locator("#publish:enabled").waitFor();
  await shoot(page, directory, "review");
  await page.keyboard.press("Escape");
  await meridian("env", "set", "shop/production", "--approvals", "on");
  await press("Review and publish");
  await control("textbox", "Reason").fill("Austria is ready");
  await control("button", "Request approval").click();
  await control("link", "Open it").waitFor();
  const approver = await newTab(await tokenOf("lena", "shop", "publisher", "--approver"), { deviceScaleFactor: 1.5 });
  await approver.visit(await control("link", "Open it").getAttribute("href"));
  await approver.control("button", "Approve").waitFor();
  await approver.page.getByText("Difference in JSON").click();
  await shoot(approver.page, directory, "pending", { height: 480 });
  await approver.page.close();
  await page.close();
}

async function cluster({ binary, env, meridian, publish, cluster, newTab, directory }) {
  const { page } = await newTab();
  await page.goto(`http://${Object.values(cluster.admin)[0]}/console/?project=demo`);
  const watches = Object.values(cluster.grpc).map((endpoint) =>
    spawn(binary, ["watch", "demo/production", "--endpoints", endpoint], { env, stdio: "ignore" }),
  );
  try {
    await meridian("limit", "set", "demo", "--rate", "20", "--burst", "20");
    await publish(3, "--message", "checkout for all users");
    const headers = { "statsig-api-key": cluster.sdk_key, "content-type": "application/json" };
    const body = JSON.stringify({ events: events() });
    await fetch(`http://${Object.values(cluster.http)[0]}/v1/log_event`, { method: "POST", headers, body });
    await page.getByText("bought").first().waitFor();
    await meridian("bench", "flood", "--key", cluster.sdk_key, "--rate", "300", "--duration", "1s");
    await page.getByRole("heading", { level: 1, name: "all is well" }).waitFor();
    await shoot(page, directory, "console", { fullPage: true });
  } finally {
    watches.forEach((watch) => watch.kill());
  }
  await meridian("limit", "clear", "demo");
  await page.close();
}
