// The same as statsig_app.py with the SDK for Node:
// node statsig_app.js grpc|http HOST:PORT SDK_KEY GATE [CA_FILE [CERTIFICATE_FILE KEY_FILE]]
const { Statsig, StatsigUser } = require("@statsig/statsig-node-core");

function options(transport, address, caCertPath, clientCertPath, clientKeyPath) {
  const common = { disableAllLogging: true, disableCountryLookup: true, outputLogLevel: "none" };
  if (transport === "http") {
    return {
      ...common,
      specsUrl: `http://${address}/v2/download_config_specs`,
      specsSyncIntervalMs: 1_000,
      enableIdLists: true,
      idListsUrl: `http://${address}/v1/get_id_lists`,
    };
  }
  const tls = { authenticationMode: clientCertPath ? "mtls" : "tls", caCertPath, clientCertPath, clientKeyPath };
  const adapter = {
    adapterType: "network_grpc_websocket",
    specsUrl: `${caCertPath ? "https" : "http"}://${address}`,
    initTimeoutMs: 8_000,
    ...(caCertPath && tls),
  };
  return { ...common, specAdaptersConfig: [adapter], disableNetwork: true, initTimeoutMs: 10_000 };
}

async function main([transport, address, sdkKey, gate, ...certificates]) {
  const statsig = new Statsig(sdkKey, options(transport, address, ...certificates));
  await statsig.initialize();
  const user = new StatsigUser({ userID: "user-1" });
  let value;
  for (let evaluations = 1; ; evaluations++) {
    const evaluated = statsig.getFeatureGate(user, gate);
    const seen = evaluated.details.reason.endsWith(":Recognized") ? evaluated.value : null;
    if (seen !== value) {
      value = seen;
      console.log(JSON.stringify({ value, at_ms: performance.timeOrigin + performance.now(), evaluations }));
    }
    await new Promise((resolve) => setTimeout(resolve, Number(process.env.PAUSE_MS)));
  }
}

main(process.argv.slice(2));
