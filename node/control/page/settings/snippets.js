// Programs that connect an SDK to a node, and print the value of one flag. Nothing here needs a browser.

/** @import {Addresses} from "../types.js" */

/**
 * `format` is null before the first release.
 * @typedef {Addresses & {secret: string, flag: string, format: string | null, path: string, isPublic: boolean}} Connection
 * @typedef {Record<"key" | "flag" | "host" | "grpc" | "http", string> & {port: number, isTls: boolean}} Values
 * `key`, `flag` and `host` are in quotes.
 */

/** @type {Record<string, Record<string, (values: Values) => string>>} */
const SERVERS = {
  flagd: {
    Node: ({ key, flag, host, port, isTls }) => `// npm install @openfeature/server-sdk @openfeature/flagd-provider @grpc/grpc-js
const { OpenFeature } = require("@openfeature/server-sdk");
const { FlagdProvider } = require("@openfeature/flagd-provider");

const provider = new FlagdProvider({
  resolverType: "in-process", host: ${host}, port: ${port},${isTls ? ' tls: true, certPath: "ca.pem",' : ""}
  selector: ${key},
});
OpenFeature.setProviderAndWait(provider)
  .then(() => OpenFeature.getClient().getBooleanValue(${flag}, false, { targetingKey: "user-1" }))
  .then(console.log);`,
    Python: ({ key, flag, host, port, isTls }) => `# pip install openfeature-provider-flagd
from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.contrib.provider.flagd.config import ResolverType
from openfeature.evaluation_context import EvaluationContext

# Connect in each process, because a forked worker cannot use its parent's connection.
api.set_provider_and_wait(FlagdProvider(
    resolver_type=ResolverType.IN_PROCESS, host=${host}, port=${port},${isTls ? ' tls=True, cert_path="ca.pem",' : ""}
    selector=${key}, deadline_ms=5000,
))
print(api.get_client().get_boolean_value(${flag}, False, EvaluationContext("user-1")))`,
  },
  statsig: {
    Node: ({ key, flag, grpc, isTls }) => `// npm install @statsig/statsig-node-core
const { Statsig, StatsigUser } = require("@statsig/statsig-node-core");

const statsig = new Statsig(${key}, {
  specAdaptersConfig: [{
    adapterType: "network_grpc_websocket", specsUrl: "${grpc}", initTimeoutMs: 3000,${isTls ? '\n    authenticationMode: "tls", caCertPath: "ca.pem",' : ""}
  }],
  disableNetwork: true, // nothing goes to statsig.com
});
statsig.initialize().then(() => console.log(statsig.checkGate(new StatsigUser({ userID: "user-1" }), ${flag})));`,
    Python: ({ key, flag, grpc, isTls }) => `# pip install statsig-python-core
from statsig_python_core import SpecAdapterConfig, Statsig, StatsigOptions, StatsigUser

statsig = Statsig(${key}, StatsigOptions(
    spec_adapter_configs=[SpecAdapterConfig(
        "network_grpc_websocket", specs_url="${grpc}", init_timeout_ms=3000,${isTls ? '\n        authentication_mode="tls", ca_cert_path="ca.pem",' : ""}
    )],
    disable_network=True,  # nothing goes to statsig.com
))
statsig.initialize().wait()
print(statsig.check_gate(StatsigUser("user-1"), ${flag}))`,
  },
  unleash: {
    Node: ({ key, flag, http }) => `// npm install unleash-client
const { startUnleash } = require("unleash-client");

startUnleash({
  url: "${http}/api/", appName: "my-app",
  customHeaders: { Authorization: ${key} },
}).then((unleash) => console.log(unleash.isEnabled(${flag}, { userId: "user-1" })));`,
    Python: ({ key, flag, http }) => `# pip install UnleashClient
from UnleashClient import UnleashClient

# Connect in each process, because a forked worker gets no changes through its parent's client.
unleash = UnleashClient("${http}/api", "my-app", custom_headers={"Authorization": ${key}})
unleash.initialize_client()
print(unleash.is_enabled(${flag}, {"userId": "user-1"}))`,
  },
};

const ORIGINS = "// The nodes must list your page's origin in http.allowed_origins.";

/** @type {typeof SERVERS} */
const BROWSERS = {
  flagd: {
    Browser: ({ key, flag, http }) => `// npm install @openfeature/web-sdk @openfeature/ofrep-web-provider
${ORIGINS}
import { OpenFeature } from "@openfeature/web-sdk";
import { OFREPWebProvider } from "@openfeature/ofrep-web-provider";

await OpenFeature.setContext({ targetingKey: "user-1" });
await OpenFeature.setProviderAndWait(new OFREPWebProvider({
  baseUrl: "${http}", headers: [["Authorization", "Bearer " + ${key}]],
}));
console.log(OpenFeature.getClient().getBooleanValue(${flag}, false));`,
  },
  statsig: {
    Browser: ({ key, flag, http }) => `// npm install @statsig/js-client
${ORIGINS}
import { StatsigClient } from "@statsig/js-client";

const client = new StatsigClient(${key}, { userID: "user-1" }, { networkConfig: { api: "${http}/v1" } });
await client.initializeAsync();
console.log(client.checkGate(${flag}));`,
  },
  unleash: {
    Browser: ({ key, flag, http }) => `// npm install unleash-proxy-client
${ORIGINS}
import { UnleashClient } from "unleash-proxy-client";

const unleash = new UnleashClient({
  url: "${http}/api/frontend", appName: "my-app", context: { userId: "user-1" },
  clientKey: ${key},
});
await unleash.start();
console.log(unleash.isEnabled(${flag}));`,
  },
};

/** The programs by their titles. An environment without a release gets those of all formats.
 * @type {(connection: Connection) => Record<string, string>} */
export function snippets({ host, grpc_port, http_port, is_tls, secret, flag, format, path, isPublic }) {
  const url = (/** @type {number} */ port) => `${is_tls ? "https" : "http"}://${host}:${port}`;
  const [key, name, quotedHost] = [secret, flag, host].map((text) => JSON.stringify(text));
  const values = { key, flag: name, host: quotedHost, port: grpc_port, grpc: url(grpc_port), http: url(http_port), isTls: is_tls };
  const formats = Object.entries(isPublic ? BROWSERS : SERVERS).filter(([own]) => own === (format ?? own));
  const programs = formats.flatMap(([own, languages]) =>
    Object.entries(languages).map(([language, of]) => [`${language}, ${own}`, of(values)]),
  );
  const config = `${values.http}/v1/projects/${path.replace("/", "/environments/")}/config`;
  if (!isPublic) programs.push(["curl", `curl ${is_tls ? "--cacert ca.pem " : ""}-H 'authorization: Bearer ${secret}' \\\n  '${config}'`]);
  return Object.fromEntries(programs);
}
