// The set-ups for Statsig's format. snippets.js says how they are written.

export const servers = {
  Python: `# pip install statsig-python-core
# Block statsigapi.net in your network: the SDK sends its error reports there, with the key.
import atexit, functools, os
from statsig_python_core import SpecAdapterConfig, Statsig, StatsigOptions, StatsigUser

os.environ["no_proxy"] = os.environ["NO_PROXY"] = "127.0.0.1," + os.getenv("no_proxy", os.getenv("NO_PROXY", ""))    # bypass any proxy

@functools.cache
def connect(pid):    # once in each process, because a forked worker cannot use its parent's connection
    statsig = Statsig("secret-…", StatsigOptions(
        spec_adapter_configs=[
            SpecAdapterConfig("network_grpc_websocket", specs_url="http://127.0.0.1:7400", init_timeout_ms=10000),
        ],
        specs_url="http://127.0.0.1:7402/v2/download_config_specs",
        enable_id_lists=True, id_lists_url="http://127.0.0.1:7402/v1/get_id_lists", id_lists_sync_interval_ms=1000,
        log_event_url="http://127.0.0.1:7402/v1/log_event",
    ))
    statsig.initialize().wait()
    atexit.register(lambda: statsig.shutdown().wait())    # sends the last events
    return statsig

def flags():
    return connect(os.getpid())

if __name__ == "__main__":
    statsig = flags()
    print(statsig.check_gate(StatsigUser("user-1"), "checkout"))`,

  Node: `// npm install @statsig/statsig-node-core
// Block statsigapi.net in your network: the SDK sends its error reports there, with the key.
const { Statsig, StatsigUser } = require("@statsig/statsig-node-core");

process.env.no_proxy = process.env.NO_PROXY = "127.0.0.1," + (process.env.no_proxy ?? process.env.NO_PROXY ?? ""); // bypass any proxy

async function main() {
  const statsig = new Statsig("secret-…", {
    specAdaptersConfig: [
      { adapterType: "network_grpc_websocket", specsUrl: "http://127.0.0.1:7400", initTimeoutMs: 10000 },
    ],
    specsUrl: "http://127.0.0.1:7402/v2/download_config_specs",
    enableIdLists: true, idListsUrl: "http://127.0.0.1:7402/v1/get_id_lists", idListsSyncIntervalMs: 1000,
    logEventUrl: "http://127.0.0.1:7402/v1/log_event",
  });
  await statsig.initialize();
  console.log(statsig.checkGate(new StatsigUser({ userID: "user-1" }), "checkout"));
  await statsig.shutdown(); // sends the last events
}
main();`,

  Java: `// Maven: com.statsig:javacore, with the classifier uber
// Block statsigapi.net in your network: the SDK sends its error reports there, with the key.
// If the host has a variable http_proxy, add 127.0.0.1 to NO_PROXY.
// Version 0.10.2 loses changes of an ID list until it restarts. If you use lists, take the legacy SDK.
import com.statsig.*;

public class App {
  public static void main(String[] args) throws Exception {
    var statsig = new Statsig("secret-…", new StatsigOptions.Builder()
        .setSpecsUrl("http://127.0.0.1:7402/v2/download_config_specs").setSpecsSyncIntervalMs(1000).setInitTimeoutMs(10000)
        .setEnableIDLists(true).setIdListsUrl("http://127.0.0.1:7402/v1/get_id_lists").setIdListsSyncIntervalMs(1000)
        .setLogEventUrl("http://127.0.0.1:7402/v1/log_event")
        .build());
    statsig.initialize().join();
    System.out.println(statsig.checkGate(new StatsigUser.Builder().setUserID("user-1").build(), "checkout"));
    statsig.shutdown().join(); // sends the last events
  }
}`,

  "Python, legacy SDK": `# pip install statsig
# Block statsigapi.net in your network: the SDK sends its error reports there, with the key.
import atexit, functools, os
from statsig import StatsigOptions, StatsigServer, StatsigUser
from statsig.interface_network import NetworkEndpoint, NetworkProtocol
from statsig.statsig_options import ProxyConfig

os.environ["no_proxy"] = os.environ["NO_PROXY"] = "127.0.0.1," + os.getenv("no_proxy", os.getenv("NO_PROXY", ""))    # bypass any proxy

@functools.cache
def connect(pid):    # once in each process, because a forked worker cannot use its parent's connection
    stream = ProxyConfig(
        NetworkProtocol.GRPC_WEBSOCKET, "127.0.0.1:7400",
        retry_backoff_base_ms=2000, retry_backoff_multiplier=1, max_retry_attempt=2**31,    # default: 10, 50, 250 s and so on
    )
    statsig = StatsigServer()
    statsig.initialize("secret-…", StatsigOptions(
        api="http://127.0.0.1:7402/v1/", proxy_configs={NetworkEndpoint.DOWNLOAD_CONFIG_SPECS: stream},
        idlists_sync_interval=1, init_timeout=10,
    ))
    atexit.register(statsig.shutdown)    # sends the last events
    return statsig

def flags():
    return connect(os.getpid())

if __name__ == "__main__":
    print(flags().check_gate(StatsigUser("user-1"), "checkout"))`,

  "Node, legacy SDK": `// npm install statsig-node
// Block statsigapi.net in your network: the SDK sends its error reports there, with the key.
const statsig = require("statsig-node");

async function main() {
  await statsig.initialize("secret-…", {
    api: "http://127.0.0.1:7402/v1",
    idListsSyncIntervalMs: 30000, // the shortest that it accepts
  });
  const polling = setInterval(() => statsig.syncConfigSpecs(), 1000); // its own timer cannot go below 5 s
  console.log(statsig.checkGate({ userID: "user-1" }, "checkout"));
  clearInterval(polling);
  await statsig.shutdownAsync(); // sends the last events
}
main();`,

  "Go, legacy SDK": `// go get github.com/statsig-io/go-sdk
package main

import (
	"fmt"
	"time"

	statsig "github.com/statsig-io/go-sdk"
)

func main() {
	api := "http://127.0.0.1:7402/v1"
	statsig.ErrorBoundaryAPI = api // keeps error reports, with the key, away from Statsig
	statsig.InitializeWithOptions("secret-…", &statsig.Options{
		API: api, ConfigSyncInterval: time.Second, IDListSyncInterval: time.Second,
	})
	defer statsig.Shutdown() // sends the last events
	fmt.Println(statsig.CheckGate(statsig.User{UserID: "user-1"}, "checkout"))
}`,

  "Java, legacy SDK": `// Maven: com.statsig:serversdk
// Block statsigapi.net in your network: the SDK sends its error reports there, with the key.
import com.statsig.sdk.*;
import java.util.Map;

public class App {
  public static void main(String[] args) throws Exception {
    int attempts = Integer.MAX_VALUE;
    int failoverThreshold = Integer.MAX_VALUE; // after this many failures, the SDK polls Statsig's CDN with the key
    var stream = new ForwardProxyConfig("127.0.0.1:7400", NetworkProtocol.GRPC_WEBSOCKET,
        attempts, 1, 2000L, failoverThreshold, AuthenticationMode.DISABLED, null, null, null);
    var options = new StatsigOptions("http://127.0.0.1:7402/v1");
    options.setEndpointProxyConfigs(Map.of(NetworkEndpoint.DOWNLOAD_CONFIG_SPECS, stream));
    options.setIdListsSyncIntervalMs(1000);
    options.setInitTimeoutMs(10000L);
    var statsig = StatsigServer.create();
    statsig.initializeAsync("secret-…", options).join();
    System.out.println(statsig.checkGateSync(new StatsigUser("user-1"), "checkout"));
    statsig.shutdown(); // sends the last events
  }
}`,
};

export const browser = `// npm install @statsig/js-client
// The nodes must list your page's origin in http.allowed_origins.
import { StatsigClient } from "@statsig/js-client";

const api = "https://flags.example.com/v1";
const client = new StatsigClient("client-…", { userID: "user-1" }, {
  networkConfig: { api, sdkExceptionUrl: api + "/sdk_exception" }, // keeps error reports away from Statsig
});
await client.initializeAsync();
setInterval(async () => { // the SDK does not poll
  await client.dataAdapter.prefetchData(client.getContext().user);
  client.updateUserSync(client.getContext().user, { disableBackgroundCacheRefresh: true });
}, 10000);
console.log(client.checkGate("checkout"));`;
