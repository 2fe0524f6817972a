// The same as evaluate.py with the SDKs for Node: node evaluate.js KIND RESULT_FILE < JOBS
const fs = require("node:fs");
const http = require("node:http");
const { json } = require("node:stream/consumers");

async function statsig({ source, subjects, users }) {
  const { Statsig, StatsigUser } = require("@statsig/statsig-node-core");
  const sdk = new Statsig(source.key, {
    specsUrl: `http://${source.http}/v2/download_config_specs`,
    logEventUrl: `http://${source.http}/v1/log_event`,
    idListsUrl: `http://${source.http}/v1/get_id_lists`,
    enableIdLists: source.has_id_lists ?? false,
    environment: "staging",
    initTimeoutMs: 30_000,
    disableAllLogging: true,
    disableCountryLookup: true,
    outputLogLevel: "none",
  });
  await sdk.initialize();
  const get = { gate: "getFeatureGate", config: "getDynamicConfig", layer: "getLayer" };
  const outcome = (result) => [result.value ?? result.__value, result.ruleID];
  const known = users.map((user) => new StatsigUser(user));
  const results = subjects.map(([kind, name]) => known.map((user) => outcome(sdk[get[kind]](user, name))));
  await sdk.shutdown();
  return results;
}

async function statsigLegacy({ source, subjects, users }) {
  const { StatsigServer } = require("statsig-node");
  const sdk = new StatsigServer(source.key, {
    api: `http://${source.http}/v1`,
    environment: { tier: "staging" },
    disableAllLogging: true,
    initStrategyForIP3Country: "none",
    logger: { ...console, logLevel: "error" },
  });
  await sdk.initializeAsync();
  const get = { gate: "getFeatureGateSync", config: "getConfigSync", layer: "getLayerSync" };
  const outcome = (result) => [result.value ?? result._value, result.ruleID ?? result.getRuleID()];
  const results = subjects.map(([kind, name]) => users.map((user) => outcome(sdk[get[kind]](user, name))));
  sdk.shutdown();
  // The node may have closed idle connections while the evaluations blocked this process.
  http.globalAgent = new http.Agent();
  return results;
}

async function statsigDevice({ source, subjects, users }) {
  const { StatsigOnDeviceEvalClient } = require("@statsig/js-on-device-eval-client");
  const sdk = new StatsigOnDeviceEvalClient(source.key, {
    networkConfig: { api: `http://${source.http}/v1` },
    environment: { tier: "staging" },
    loggingEnabled: "disabled",
  });
  await sdk.initializeAsync();
  const get = { gate: "getFeatureGate", config: "getDynamicConfig", layer: "getLayer" };
  const outcome = (result) => [result.value ?? result.__value, result.ruleID];
  const results = subjects.map(([kind, name]) => users.map((user) => outcome(sdk[get[kind]](name, user))));
  await sdk.shutdown();
  return results;
}

async function flagd({ source, subjects, users }) {
  const { OpenFeature } = require("@openfeature/server-sdk");
  const { FlagdProvider } = require("@openfeature/flagd-provider");
  const [host, port] = source.grpc?.split(":") ?? [];
  const options = source.file ? { offlineFlagSourcePath: source.file } : { host, port: Number(port), selector: source.key };
  await OpenFeature.setProviderAndWait(new FlagdProvider({ resolverType: "in-process", deadlineMs: 30_000, ...options }));
  const client = OpenFeature.getClient();
  const get = { boolean: "getBooleanDetails", number: "getNumberDetails", string: "getStringDetails", object: "getObjectDetails" };
  const results = [];
  for (const [kind, name] of subjects) {
    const details = await Promise.all(users.map((user) => client[get[kind]](name, null, user)));
    results.push(details.map(({ value, variant, reason, errorCode }) => [value, variant, reason, errorCode]));
  }
  return results;
}

async function main([kind, resultFile]) {
  const evaluate = { statsig, "statsig-legacy": statsigLegacy, "statsig-device": statsigDevice, flagd }[kind];
  const results = [];
  for (const job of await json(process.stdin)) {
    results.push(await evaluate(job));
  }
  fs.writeFileSync(resultFile, JSON.stringify(results));
  process.exit(0);
}

main(process.argv.slice(2));
