// The applications of client_keys.py: node client_keys.js KIND RESULT_FILE URL KEY NAME…
const fs = require("node:fs");

const user = { userID: "ada" };
const gatesOf = (startValues) => Object.keys(startValues.feature_gates).sort();

// Returns the gates in the start values of each client key.
async function statsig(url, key, clientKeys) {
  const { Statsig, StatsigUser } = require("@statsig/statsig-node-core");
  const sdk = new Statsig(key, {
    specsUrl: `${url}/v2/download_config_specs`,
    initTimeoutMs: 30_000,
    disableAllLogging: true,
    disableCountryLookup: true,
  });
  await sdk.initialize();
  const make = (clientSdkKey) => sdk.getClientInitializeResponse(new StatsigUser(user), { clientSdkKey, hashAlgorithm: "none" });
  return clientKeys.map((clientKey) => gatesOf(JSON.parse(make(clientKey))));
}

async function statsigLegacy(url, key, clientKeys) {
  const { StatsigServer } = require("statsig-node");
  const sdk = new StatsigServer(key, { api: `${url}/v1`, disableAllLogging: true, initStrategyForIP3Country: "none" });
  await sdk.initializeAsync();
  return clientKeys.map((clientKey) => gatesOf(sdk.getClientInitializeResponse(user, clientKey, { hash: "none" })));
}

// Returns the gates that pass, and sends an event in each coding.
async function statsigDevice(url, key, gates) {
  const { StatsigOnDeviceEvalClient } = require("@statsig/js-on-device-eval-client");
  let passed;
  for (const [event, logEventCompressionMode] of [["sent-plain", "d"], ["sent-packed", "f"]]) {
    const options = { networkConfig: { api: `${url}/v1` }, loggingEnabled: "always", logEventCompressionMode };
    const sdk = new StatsigOnDeviceEvalClient(key, options);
    await sdk.initializeAsync();
    passed = gates.filter((gate) => sdk.checkGate(gate, user));
    sdk.logEvent(event, user);
    await sdk.shutdown();
  }
  return passed;
}

async function main([kind, resultFile, url, key, ...names]) {
  const run = { statsig, "statsig-legacy": statsigLegacy, "statsig-device": statsigDevice }[kind];
  fs.writeFileSync(resultFile, JSON.stringify(await run(url, key, names)));
  process.exit(0);
}

main(process.argv.slice(2));
