"""The SDKs of the matrix. Each file of programs/ adds rows in its list CLIENTS."""

import re

import quirks
from driver import HERE, Client
from harness import TARGET

DRIVERS = HERE / "drivers"
INSTALL = str(HERE / "install.sh")


def pinned(file, pattern):
    return re.search(pattern, (DRIVERS / file).read_text())[1]


def python(kind, *packages, **traits):
    name = f"{kind}-python"
    package, version = packages[0].split("==")
    command = (TARGET / f"sdk-{name}/bin/python", DRIVERS / "python/main.py")
    return Client(name, f"Python: `{package}`", version, ((INSTALL, "pip", name, *packages),), kind, command, **traits)


def javascript(name, runtime, installer, kind, packages, **traits):
    package, version = packages[0].rsplit("@", 1)
    command = ("env", f"NODE_PATH={TARGET}/sdk-{name}/node_modules", f"SDK_PACKAGE={package}", "node", DRIVERS / "node/main.js")
    return Client(name, f"{runtime}: `{package}`", version, ((INSTALL, installer, name, *packages),), kind, command, **traits)


def node(kind, *packages, **traits):
    return javascript(f"{kind}-node", "Node", "npm", kind, packages, **traits)


def browser(kind, *packages, **traits):
    return javascript(kind, "Chromium", "browser", kind, packages, has_public_key=True, **traits)


def go(kind, module, **traits):
    version = pinned("go/go.mod", rf"/{module} v(\S+)")
    return Client(f"{kind}-go", f"Go: `{module}`", version, ((INSTALL, "go"),), kind, (TARGET / "sdk-go/driver",), **traits)


def java(kind, artifact, **traits):
    version = pinned("java/pom.xml", rf">{artifact.partition(':')[2]}</artifactId>\s*<version>(.*)<")
    place = TARGET / "sdk-java"
    # Java does not read TMPDIR. The other options save processor time.
    line = 'exec java -Djava.io.tmpdir="${TMPDIR:-/tmp}" -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$0" Main "$@"'
    command = ("sh", "-c", line, f"{place}/classes:{place}/lib/*")
    return Client(f"{kind}-java", f"Java: `{artifact}`", version, ((INSTALL, "java"),), kind, command, **traits)


def php(name, title, **traits):
    command = ("php", DRIVERS / "php/main.php")
    return Client(
        name, f"PHP: {title}", PHP_UNLEASH, ((INSTALL, "php", PHP_UNLEASH),), "unleash", command, is_costly=True, **traits
    )


STATSIG = {"transports": ("http", "grpc"), "tls": ("tls", "mtls")}
FLAGD = {"transports": ("grpc",), "tls": ("tls",)}
OFREP = {"keeps_flags": False, "has_public_key": True}
UNLEASH = {"transports": ("http", "streaming")}
OPENFEATURE_PYTHON = "openfeature-sdk==0.11.0"
OPENFEATURE_NODE = "@openfeature/server-sdk@1.23.0"
DEBIAN_RUBY_UNLEASH = "3.2.5"
RUBY_STATSIG = "2.8.4"
PHP_UNLEASH = "2.10.1"
ON_DEVICE = {"operators": lambda name: not name.endswith("id_list"), "note": "It has no ID lists, so its random flags use none."}
NO_SEGMENTS = "It gets no segments and no holdouts, so the test compares none."
ESBUILD = "esbuild@0.25.11"

CLIENTS = [
    python("statsig", "statsig-python-core==0.24.2", **STATSIG),
    node("statsig", "@statsig/statsig-node-core@0.23.2", **STATSIG),
    java(
        "statsig",
        "com.statsig:javacore",
        note="It [loses changes of an ID list](../guide/id-lists.md#sdks), so the test changes none.",
    ),
    python("statsig-legacy", "statsig==0.72.3", **STATSIG),
    node("statsig-legacy", "statsig-node@6.5.2"),
    javascript("statsig-lite-node", "Node", "npm", "statsig-legacy", ["statsig-node-lite@0.5.3"]),
    go("statsig-legacy", "statsig-io/go-sdk"),
    java("statsig-legacy", "com.statsig:serversdk", transports=("http", "grpc")),
    Client(
        name="statsig-legacy-ruby",
        title="Ruby: `statsig`",
        version=RUBY_STATSIG,
        installs=((INSTALL, "ruby-statsig", RUBY_STATSIG),),
        kind="statsig-legacy",
        command=("ruby", DRIVERS / "ruby/main.rb"),
        is_singleton=True,
        is_costly=True,
        note="It runs only if its gem is installed. It ignores the default of a segment, so `flag stop` cannot turn one on.",
    ),
    # Its set-up runs in a browser.
    javascript(
        "statsig-device-node",
        "Node",
        "browser",
        "statsig-device",
        ["@statsig/js-on-device-eval-client@3.33.5", ESBUILD],
        **ON_DEVICE,
    ),
    javascript("statsig-serverless-node", "Node", "npm", "statsig-device", ["@statsig/serverless-client@3.33.5"], **ON_DEVICE),
    browser(
        "statsig-browser",
        *("@statsig/js-client@3.33.9", "@statsig/react-bindings@3.33.5", "react@19.2.0", "react-dom@19.2.0", ESBUILD),
        transports=("http", "react"),
        note=NO_SEGMENTS,
    ),
    browser("statsig-js-browser", "statsig-js@5.1.0", ESBUILD, transports=("http", "prefetch"), note=NO_SEGMENTS),
    python("flagd", "openfeature-provider-flagd==0.6.1", OPENFEATURE_PYTHON, **FLAGD),
    node("flagd", "@openfeature/flagd-provider@0.16.1", OPENFEATURE_NODE, "@grpc/grpc-js@1.14.7", **FLAGD),
    go("flagd", "go-sdk-contrib/providers/flagd", **FLAGD),
    java("flagd", "dev.openfeature.contrib.providers:flagd", **FLAGD),
    python("ofrep", "openfeature-provider-ofrep==0.3.0", OPENFEATURE_PYTHON, **OFREP),
    node("ofrep", "@openfeature/ofrep-provider@0.1.3", OPENFEATURE_NODE, **OFREP),
    go("ofrep", "go-sdk-contrib/providers/ofrep", **OFREP),
    java("ofrep", "dev.openfeature.contrib.providers:ofrep", **OFREP),
    browser("ofrep-browser", "@openfeature/ofrep-web-provider@0.4.3", "@openfeature/web-sdk@1.10.0", ESBUILD),
    python("unleash", "UnleashClient==6.9.1", **UNLEASH),
    node("unleash", "unleash-client@6.12.2", **UNLEASH),
    go("unleash", "unleash-go-sdk/v6", **UNLEASH),
    java(
        "unleash",
        "io.getunleash:unleash-client-java",
        **UNLEASH,
        quirks=(quirks.no_inclusive_versions, quirks.variants_of_later_strategy),
    ),
    Client(
        name="unleash-rust",
        title="Rust: `unleash-api-client`",
        version=pinned("rust/Cargo.toml", r'version = "=(.*?)"'),
        installs=((INSTALL, "rust"),),
        kind="unleash",
        command=(TARGET / "sdk-rust/debug/driver",),
        is_costly=True,
    ),
    Client(
        name="unleash-ruby",
        title="Ruby: `unleash`",
        version=DEBIAN_RUBY_UNLEASH,
        installs=((INSTALL, "ruby", DEBIAN_RUBY_UNLEASH),),
        kind="unleash",
        command=("ruby", DRIVERS / "ruby/main.rb"),
        is_singleton=True,
        operators=lambda name: name in ("is_one_of", "is_none_of"),
        has_variants=False,
        note="""This is Debian's old version. Its random flags have no variants, and only the operators `IN` and `NOT_IN`.
        It raises an error for a missing property, so the test gives an empty one.""",
    ),
    php(
        "unleash-php",
        "`unleash/client`",
        operators=lambda name: name not in ("matches", "version_at_least", "version_at_most"),
        quirks=(quirks.missing_is_zero,),
        note="""It runs only if `UNLEASH_PHP` holds the path of its `autoload.php`.
        It does not know `REGEX`, `SEMVER_GTE` and `SEMVER_LTE`, so its random flags use none of them.""",
    ),
    php(
        "unleash-frontend-php", "`unleash/client` in proxy mode", transports=("frontend",), keeps_flags=False, has_public_key=True
    ),
    browser("unleash-browser", "unleash-proxy-client@3.8.3", ESBUILD, transports=("get", "post")),
]
SDKS = {client.name: client for client in CLIENTS}
