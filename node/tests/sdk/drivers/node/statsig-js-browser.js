// Statsig's older client for pages. It is not a module that a page can import, so it is bundled.
const { buildSync } = require("esbuild");
const inBrowser = require("./browser.js");

const contents = 'export { StatsigClient } from "statsig-js";';
const modules = process.env.NODE_PATH;
buildSync({ stdin: { contents, resolveDir: modules }, bundle: true, format: "esm", outfile: `${modules}/statsig-page.js` });

module.exports = inBrowser({ statsig: "/statsig-page.js" }, async (start) => {
  const { StatsigClient } = await import("statsig");
  const GET = { gate: "getFeatureGate", config: "getConfig", layer: "getLayer" };
  const options = {
    api: `http://${start.address}/v1`,
    environment: { tier: "staging" },
    initTimeoutMs: start.timeout_ms,
    loggingIntervalMillis: 1_000,
  };
  let current = {};
  const client = new StatsigClient(start.key, current, options);
  await client.initializeAsync();

  async function update(user) {
    current = user;
    // The client then takes the prefetched values without a request.
    if (start.transport === "prefetch") await client.prefetchUsers([user]);
    await client.updateUser(user);
  }

  // The client does not poll by itself. A poll must not overlap with a change of the user.
  let last = Promise.resolve();
  const inTurn = (work) => (last = last.then(work));
  const poll = () => inTurn(() => update(current)).then(() => setTimeout(poll, 1_000));
  poll();
  return {
    become: (user) => inTurn(() => update(user)),
    read({ type, name }) {
      const result = client[GET[type]](name);
      return { value: result.value, rule: result.getRuleID() };
    },
  };
});
