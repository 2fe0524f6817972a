// The set-ups for Unleash's format. snippets.js says how they are written.

export const servers = {
  Python: `# pip install 'UnleashClient==6.*'
import atexit, functools, os
from UnleashClient import UnleashClient

os.environ["no_proxy"] = os.environ["NO_PROXY"] = "127.0.0.1," + os.getenv("no_proxy", os.getenv("NO_PROXY", ""))    # bypass any proxy

@functools.cache
def connect(pid):    # once in each process, because a forked worker gets no changes through its parent's client
    unleash = UnleashClient("http://127.0.0.1:7402/api", "shop", custom_headers={"Authorization": "secret-…"}, refresh_interval=1)
    unleash.initialize_client()
    atexit.register(unleash.destroy)    # sends the last metrics
    return unleash

def flags():
    return connect(os.getpid())

if __name__ == "__main__":
    print(flags().is_enabled("checkout", {"userId": "user-1"}))`,

  Node: `// npm install unleash-client
const { once } = require("node:events");
const { Unleash } = require("unleash-client");

process.env.no_proxy = process.env.NO_PROXY = "127.0.0.1," + (process.env.no_proxy ?? process.env.NO_PROXY ?? ""); // bypass any proxy

async function main() {
  const unleash = new Unleash({
    url: "http://127.0.0.1:7402/api/", appName: "shop", customHeaders: { Authorization: "secret-…" }, refreshInterval: 1000,
  });
  unleash.on("error", console.error); // without a listener, a failed poll ends the process
  await once(unleash, "synchronized").catch(() => {});
  console.log(unleash.isEnabled("checkout", { userId: "user-1" }));
  await unleash.destroyWithFlush(); // sends the last metrics
}
main();`,

  Go: `// go get github.com/Unleash/unleash-go-sdk/v6
package main

import (
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/Unleash/unleash-go-sdk/v6"
	"github.com/Unleash/unleash-go-sdk/v6/context"
)

func main() {
	client, err := unleash.NewClient(unleash.WithUrl("http://127.0.0.1:7402/api/"), unleash.WithAppName("shop"),
		unleash.WithCustomHeaders(http.Header{"Authorization": {"secret-…"}}), unleash.WithRefreshInterval(time.Second))
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close() // sends the last metrics
	client.WaitForReady()
	fmt.Println(client.IsEnabled("checkout", unleash.FeatureOptions{Ctx: context.Context{UserId: "user-1"}}))
}`,

  Java: `// Maven: io.getunleash:unleash-client-java
import io.getunleash.*;
import io.getunleash.util.UnleashConfig;

public class App {
  public static void main(String[] args) throws Exception {
    var unleash = new DefaultUnleash(UnleashConfig.builder()
        .unleashAPI("http://127.0.0.1:7402/api/").appName("shop").apiKey("secret-…")
        .fetchTogglesInterval(1).synchronousFetchOnInitialisation(true)
        .sendMetricsInterval(10).build()); // the SDK sends no last metrics at its shutdown
    System.out.println(unleash.isEnabled("checkout", UnleashContext.builder().userId("user-1").build()));
    unleash.shutdown();
  }
}`,
};

export const browser = `// npm install unleash-proxy-client
// The nodes must list your page's origin in http.allowed_origins.
import { UnleashClient } from "unleash-proxy-client";

const unleash = new UnleashClient({
  url: "https://flags.example.com/api/frontend", appName: "shop", clientKey: "client-…",
  context: { userId: "user-1" }, refreshInterval: 10,
});
await unleash.start();
console.log(unleash.isEnabled("checkout"));`;
