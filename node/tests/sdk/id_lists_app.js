// The same as id_lists_app.py with the SDKs for Node: node id_lists_app.js URL SDK_KEY GATE USER…
const { existsSync } = require("node:fs");

const [url, sdkKey, gate, ...users] = process.argv.slice(2);

async function core() {
  const { Statsig, StatsigUser } = require("@statsig/statsig-node-core");
  const sdk = new Statsig(sdkKey, {
    specsUrl: `${url}/v2/download_config_specs`,
    logEventUrl: `${url}/v1/log_event`,
    enableIdLists: true,
    idListsUrl: `${url}/v1/get_id_lists`,
    idListsSyncIntervalMs: 1_000,
    disableAllLogging: true,
    disableCountryLookup: true,
    outputLogLevel: "none",
  });
  await sdk.initialize();
  return async () => users.filter((userID) => sdk.checkGate(new StatsigUser({ userID }), gate));
}

async function legacy() {
  const sdk = require("statsig-node");
  const quiet = { disableAllLogging: true, disableDiagnostics: true, logger: { logLevel: "none" } };
  await sdk.initialize(sdkKey, { api: `${url}/v1`, initStrategyForIP3Country: "none", ...quiet });
  return async () => {
    // Its own interval is at least 30 s.
    await sdk.syncIdLists();
    return users.filter((userID) => sdk.checkGate({ userID }, gate));
  };
}

async function main() {
  const evaluate = await (existsSync(`${process.env.NODE_PATH}/statsig-node`) ? legacy() : core());
  for (let printed; ; ) {
    const passing = JSON.stringify(await evaluate());
    if (passing !== printed) console.log((printed = passing));
    await new Promise((resolve) => setTimeout(resolve, 200));
  }
}

main();
