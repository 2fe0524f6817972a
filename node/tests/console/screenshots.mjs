// Takes screenshots of the console of an active cluster.

import { spawn } from "node:child_process";
import { join } from "node:path";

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

export async function takeScreenshots({ page, binary, env, meridian, publish, cluster, directory }) {
  const watches = Object.values(cluster.grpc).map((endpoint) =>
    spawn(binary, ["watch", "demo/production", "--endpoints", endpoint], { env, stdio: "ignore" }),
  );
  await meridian("limit", "set", "demo", "--rate", "20", "--burst", "20");
  await publish(3, "--message", "checkout for everybody");
  const headers = { "statsig-api-key": cluster.sdk_key, "content-type": "application/json" };
  const body = JSON.stringify({ events: events() });
  await fetch(`http://${Object.values(cluster.http)[0]}/v1/log_event`, { method: "POST", headers, body });
  await page.getByText("bought").first().waitFor();
  await meridian("bench", "flood", "--key", cluster.sdk_key, "--rate", "300", "--duration", "1s");
  await page.getByRole("heading", { level: 1, name: "all is well" }).waitFor();
  await page.evaluate(() => document.activeElement.blur());

  const shoot = async (name, colorScheme, width, height) => {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height });
    await page.screenshot({ path: join(directory, `${name}.png`), fullPage: true });
  };
  await shoot("console", "light", 1280, 800);
  await shoot("console-dark", "dark", 1280, 800);
  await shoot("console-phone", "light", 390, 844);
  await page.emulateMedia({ colorScheme: "light" });
  await page.setViewportSize({ width: 1280, height: 800 });
  watches.forEach((watch) => watch.kill());
  await meridian("limit", "clear", "demo");
}
