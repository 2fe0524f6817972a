// The set-ups for flagd's format. snippets.js says how they are written.

export const servers = {
  Python: `# pip install openfeature-provider-flagd
import functools, os
from openfeature import api
from openfeature.contrib.provider.flagd import FlagdProvider
from openfeature.contrib.provider.flagd.config import ResolverType
from openfeature.evaluation_context import EvaluationContext

os.environ["no_proxy"] = os.environ["NO_PROXY"] = "127.0.0.1," + os.getenv("no_proxy", os.getenv("NO_PROXY", ""))    # bypass any proxy

@functools.cache
def connect(pid):    # once in each process, because a forked worker cannot use its parent's connection
    api.set_provider_and_wait(FlagdProvider(
        resolver_type=ResolverType.IN_PROCESS, host="127.0.0.1", port=7400, selector=os.environ["MERIDIAN_SDK_KEY"],
        deadline_ms=30000, retry_backoff_max_ms=2000,
    ))
    return api.get_client()

def flags():
    return connect(os.getpid())

if __name__ == "__main__":
    print(flags().get_boolean_value("checkout", False, EvaluationContext("user-1")))`,

  Node: `// npm install @openfeature/server-sdk @openfeature/flagd-provider @grpc/grpc-js
const { OpenFeature } = require("@openfeature/server-sdk");
const { FlagdProvider } = require("@openfeature/flagd-provider");

process.env.no_proxy = process.env.NO_PROXY = "127.0.0.1," + (process.env.no_proxy ?? process.env.NO_PROXY ?? ""); // bypass any proxy

async function main() {
  await OpenFeature.setProviderAndWait(new FlagdProvider({
    resolverType: "in-process", host: "127.0.0.1", port: 7400, selector: "secret-…",
    deadlineMs: 30000, retryBackoffMaxMs: 2000,
  }));
  const flags = OpenFeature.getClient();
  console.log(await flags.getBooleanValue("checkout", false, { targetingKey: "user-1" }));
  await OpenFeature.close();
}
main();`,

  Go: `// go get github.com/open-feature/go-sdk-contrib/providers/flagd
package main

import (
	"context"
	"fmt"
	"log"

	flagd "github.com/open-feature/go-sdk-contrib/providers/flagd/pkg"
	"github.com/open-feature/go-sdk/openfeature"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

// The key travels as a header, because the provider would put a selector into your logs.
type sdkKey string

func (key sdkKey) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer " + string(key)}, nil
}

func (sdkKey) RequireTransportSecurity() bool { return false }

func main() {
	provider, err := flagd.NewProvider(flagd.WithInProcessResolver(), flagd.WithHost("127.0.0.1"), flagd.WithPort(7400),
		flagd.WithDeadline(30000), flagd.WithRetryBackoffMaxMs(2000),
		flagd.WithGrpcDialOptionsOverride([]grpc.DialOption{
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithPerRPCCredentials(sdkKey("secret-…")),
		}))
	if err == nil {
		err = openfeature.SetProviderAndWait(provider)
	}
	if err != nil {
		log.Fatal(err)
	}
	defer openfeature.Shutdown()
	flags, user := openfeature.NewDefaultClient(), openfeature.NewEvaluationContext("user-1", nil)
	fmt.Println(flags.Boolean(context.Background(), "checkout", false, user))
}`,

  Java: `// Maven: dev.openfeature.contrib.providers:flagd
import dev.openfeature.contrib.providers.flagd.*;
import dev.openfeature.sdk.*;
import io.grpc.stub.MetadataUtils;
import java.util.List;

public class App {
  public static void main(String[] args) throws Exception {
    // The key travels as a header, because the provider would put a selector into your logs.
    var headers = new io.grpc.Metadata();
    headers.put(io.grpc.Metadata.Key.of("authorization", io.grpc.Metadata.ASCII_STRING_MARSHALLER), "Bearer " + "secret-…");
    var api = OpenFeatureAPI.getInstance();
    api.setProviderAndWait(new FlagdProvider(FlagdOptions.builder()
        .resolverType(Config.Resolver.IN_PROCESS).host("127.0.0.1").port(7400)
        .clientInterceptors(List.of(MetadataUtils.newAttachHeadersInterceptor(headers)))
        .deadline(30000).retryBackoffMaxMs(2000).build()));
    System.out.println(api.getClient().getBooleanValue("checkout", false, new ImmutableContext("user-1")));
    api.shutdown();
  }
}`,

  "Python, OFREP": `# pip install openfeature-provider-ofrep
import os
from openfeature import api
from openfeature.contrib.provider.ofrep import OFREPProvider
from openfeature.evaluation_context import EvaluationContext

os.environ["no_proxy"] = os.environ["NO_PROXY"] = "127.0.0.1," + os.getenv("no_proxy", os.getenv("NO_PROXY", ""))    # bypass any proxy

api.set_provider_and_wait(OFREPProvider("http://127.0.0.1:7402", headers_factory=lambda: {"Authorization": "Bearer " + "secret-…"}))
flags = api.get_client

if __name__ == "__main__":
    print(flags().get_boolean_value("checkout", False, EvaluationContext("user-1")))`,

  "Node, OFREP": `// npm install @openfeature/server-sdk @openfeature/ofrep-provider
const { OpenFeature } = require("@openfeature/server-sdk");
const { OFREPProvider } = require("@openfeature/ofrep-provider");

async function main() {
  await OpenFeature.setProviderAndWait(new OFREPProvider({
    baseUrl: "http://127.0.0.1:7402", headers: [["Authorization", "Bearer " + "secret-…"]],
  }));
  const flags = OpenFeature.getClient();
  console.log(await flags.getBooleanValue("checkout", false, { targetingKey: "user-1" }));
}
main();`,

  "Go, OFREP": `// go get github.com/open-feature/go-sdk-contrib/providers/ofrep
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/open-feature/go-sdk-contrib/providers/ofrep"
	"github.com/open-feature/go-sdk/openfeature"
)

func main() {
	provider := ofrep.NewProvider("http://127.0.0.1:7402", ofrep.WithBearerToken("secret-…"))
	if err := openfeature.SetProviderAndWait(provider); err != nil {
		log.Fatal(err)
	}
	flags, user := openfeature.NewDefaultClient(), openfeature.NewEvaluationContext("user-1", nil)
	fmt.Println(flags.Boolean(context.Background(), "checkout", false, user))
}`,

  "Java, OFREP": `// Maven: dev.openfeature.contrib.providers:ofrep
import com.google.common.collect.*;
import dev.openfeature.contrib.providers.ofrep.*;
import dev.openfeature.sdk.*;

public class App {
  public static void main(String[] args) throws Exception {
    var api = OpenFeatureAPI.getInstance();
    api.setProviderAndWait(OfrepProvider.constructProvider(OfrepProviderOptions.builder()
        .baseUrl("http://127.0.0.1:7402")
        .headers(ImmutableMap.of("Authorization", ImmutableList.of("Bearer " + "secret-…"))).build()));
    System.out.println(api.getClient().getBooleanValue("checkout", false, new ImmutableContext("user-1")));
    api.shutdown();
  }
}`,
};

export const browser = `// npm install @openfeature/web-sdk @openfeature/ofrep-web-provider
// The nodes must list your page's origin in http.allowed_origins.
import { OpenFeature } from "@openfeature/web-sdk";
import { OFREPWebProvider } from "@openfeature/ofrep-web-provider";

await OpenFeature.setContext({ targetingKey: "user-1" });
await OpenFeature.setProviderAndWait(new OFREPWebProvider({
  baseUrl: "https://flags.example.com", headers: [["Authorization", "Bearer " + "client-…"]],
}));
console.log(OpenFeature.getClient().getBooleanValue("checkout", false));`;
