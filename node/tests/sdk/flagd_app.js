// The same as flagd_app.py with the provider for Node: node flagd_app.js HOST:PORT SELECTOR FLAG [CA_FILE]
const { OpenFeature } = require("@openfeature/server-sdk");
const { FlagdProvider } = require("@openfeature/flagd-provider");

async function main([address, selector, flag, certPath]) {
  const [host, port] = address.split(":");
  const provider = new FlagdProvider({
    resolverType: "in-process",
    host,
    port: Number(port),
    selector,
    deadlineMs: 10_000,
    tls: certPath !== undefined,
    certPath,
  });
  await OpenFeature.setProviderAndWait(provider);
  const client = OpenFeature.getClient();
  let value;
  for (let evaluations = 1; ; evaluations++) {
    const details = await client.getBooleanDetails(flag, null);
    if (details.value !== value) {
      const at_ms = performance.timeOrigin + performance.now();
      value = details.value;
      console.log(JSON.stringify({ value, scope: details.flagMetadata.scope, at_ms, evaluations }));
    }
    await new Promise((resolve) => setTimeout(resolve, Number(process.env.PAUSE_MS)));
  }
}

main(process.argv.slice(2));
