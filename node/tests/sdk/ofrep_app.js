// The same as ofrep_app.py with the provider for Node: node ofrep_app.js HOST:PORT KEY FLAG
const { OFREPProvider } = require("@openfeature/ofrep-provider");
const { OpenFeature } = require("@openfeature/server-sdk");

async function main([address, key, flag]) {
  await OpenFeature.setProviderAndWait(new OFREPProvider({ baseUrl: `http://${address}`, headers: [["x-api-key", key]] }));
  for (let value; ; await new Promise((resolve) => setTimeout(resolve, 200))) {
    const details = await OpenFeature.getClient().getBooleanDetails(flag, false, { targetingKey: "ann", plan: "staff" });
    const now = details.errorCode ? null : details.value;
    // A node on a busy machine sheds evaluations.
    if (now === value || /Too ?Many ?Requests|rate limit/i.test(details.errorMessage)) continue;
    value = now;
    console.log(JSON.stringify({ value, error: details.errorMessage }));
  }
}

main(process.argv.slice(2));
