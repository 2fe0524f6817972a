//! Each case changes one thing in a valid configuration.

#![allow(clippy::unwrap_used)]

use std::io::Write as _;
use std::sync::LazyLock;

use super::*;
use crate::tls::testing::{Authority, Signed, Template};

mod invalid;

const GOOD: &str = r#"
cluster_id = "acme"
node_id = 1
region = "us-east"
zone = "us-east-a"
data_dir = "/var/lib/meridian"
[auth]
operator_token_sha256 = ["0000000000000000000000000000000000000000000000000000000000000000"]
[peer_tls]
certificate_file = "node.pem"
key_file = "node.key"
ca_file = "ca.pem"
[[founders]]
node_id = 1
region = "us-east"
zone = "us-east-a"
peer = "127.0.0.1:7401"
grpc = "127.0.0.1:7400"
[[founders]]
node_id = 2
region = "eu-west"
zone = "eu-west-a"
peer = "eu.example:7401"
grpc = "eu.example:7400"
[[founders]]
node_id = 3
region = "ap-south"
zone = "ap-south-a"
peer = "[2001:db8::1]:7401"
grpc = "[2001:db8::1]:7400"
"#;

fn load_with(
    file: &str,
    suffix: &str,
    environment: &[(&str, &str)],
    flags: &[(&str, &str)],
) -> Result<Loaded, ConfigError> {
    let folder = tempfile::tempdir().unwrap();
    certificates(folder.path());
    let written = folder.path().join(format!("meridian{suffix}"));
    std::fs::write(&written, file).unwrap();
    let owned = |pairs: &[(&str, &str)]| pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
    load(Sources { file: written, environment: owned(environment), flags: owned(flags) })
}

/// Writes one certificate that is valid for nodes 1, 2 and 4.
fn certificates(folder: &Path) {
    static SIGNED: LazyLock<(Authority, Signed)> = LazyLock::new(|| {
        let authority = Authority::new("acme");
        let names = ["node-1.acme.meridian", "node-2.acme.meridian", "node-4.acme.meridian"];
        let signed = authority.sign(Template { names: &names, ..Template::default() });
        (authority, signed)
    });
    let (authority, signed) = &*SIGNED;
    signed.write(folder, &authority.pem);
}

fn with_flags(flags: &[(&str, &str)]) -> Result<Loaded, ConfigError> {
    load_with(GOOD, ".toml", &[], flags)
}

#[test]
fn backups_beside_the_data_are_few_by_default() {
    for (url, kept) in
        [("file:///var/lib/meridian/backups", 3), ("file:///mnt/backups", 24), ("s3://acme/flags", 24)]
    {
        assert_eq!(with_flags(&[("backup.url", url)]).unwrap().config.backup.unwrap().keep, kept, "{url}");
    }
}

fn problems(loaded: Result<Loaded, ConfigError>) -> Vec<String> {
    loaded.map(|_| ()).unwrap_err().problems.iter().map(Problem::to_string).collect()
}

#[test]
fn config_valid_file_loads_with_defaults() {
    let Loaded { config, settings, warnings } = with_flags(&[]).unwrap();
    assert_eq!(warnings, Vec::<String>::new());
    assert_eq!((config.node_id, config.region.as_str()), (1, "us-east"));
    assert_eq!(config.listen.admin, "127.0.0.1:7403".parse().unwrap());
    assert_eq!(config.timing, Timing::default());
    assert_eq!(config.founders.keys().copied().collect::<Vec<_>>(), [1, 2, 3]);
    assert_eq!(config.founders[&3].peer.to_string(), "[2001:db8::1]:7401");
    assert_eq!(config.operator_token_hashes, [[0; 32]]);
    assert!(settings.iter().any(|setting| setting.key == "founders[2].zone" && setting.origin.is_some()));
    assert!(settings.iter().any(|setting| setting.key == "log.level" && setting.origin.is_none()));
}

#[test]
fn config_json_equals_toml() {
    let toml: serde_json::Value = toml::from_str(GOOD).unwrap();
    for suffix in [".json", ".conf", ""] {
        let json = load_with(&toml.to_string(), suffix, &[], &[]).unwrap();
        assert_eq!(json.config.founders[&2].grpc.to_string(), "eu.example:7400");
    }
}

#[test]
fn config_reads_systemd_credential() {
    let credentials = tempfile::tempdir().unwrap();
    let directory = [("CREDENTIALS_DIRECTORY", credentials.path().to_str().unwrap())];
    let load = || load_with(GOOD, ".toml", &directory, &[]);
    assert_eq!(load().unwrap().config.join.token, None, "there need not be one");
    let file = credentials.path().join("meridian.toml");
    std::fs::write(&file, "[join]\ntoken = \"join-0123456789abcdef\"\n").unwrap();
    let loaded = load().unwrap();
    assert_eq!(loaded.config.join.token.unwrap().expose(), "join-0123456789abcdef");
    let token = loaded.settings.into_iter().find(|setting| setting.key == "join.token").unwrap();
    assert_eq!(token.origin.as_deref(), file.to_str());
    std::fs::write(&file, "join-0123456789abcdef").unwrap();
    let told = problems(load()).join("\n");
    assert!(told.contains("is not TOML") && !told.contains("0123456789"), "{told}");
}

#[test]
fn config_flags_override_environment_and_file() {
    let environment = [
        ("MERIDIAN_NODE_ID", "2"),
        ("MERIDIAN_REGION", "eu-west"),
        ("MERIDIAN_ZONE", "eu-west-a"),
        ("MERIDIAN_LISTEN__GRPC", "127.0.0.1:1"),
        ("MERIDIAN_LISTEN__HTTP", "127.0.0.1:2"),
        ("MERIDIAN_RAFT__HEARTBEAT_INTERVAL_MS", "100"),
        ("MERIDIAN_INSECURE", "true"),
        ("MERIDIAN_AUTH__OPERATOR_TOKEN_SHA256", &format!("{},{}", "1".repeat(64), "2".repeat(64))),
        // None of these is configuration.
        ("MERIDIAN_ENDPOINTS", "a:1"),
        ("MERIDIAN_TOKEN", "secret"),
        ("MERIDIAN_SERVICE_HOST", "10.0.0.1"),
        ("MERIDIAN_PEER_PORT_7401_TCP", "tcp://10.0.0.1:7401"),
        ("HOME", "/root"),
    ];
    let loaded = load_with(GOOD, ".toml", &environment, &[("listen.grpc", "127.0.0.1:3")]).unwrap();
    let config = &loaded.config;
    assert_eq!((config.node_id, config.insecure, config.timing.heartbeat_interval_ms), (2, true, 100));
    assert_eq!((config.listen.grpc.port(), config.listen.http.port()), (3, 2));
    assert_eq!(config.operator_token_hashes, [[0x11; 32], [0x22; 32]]);
    let origin =
        |key: &str| loaded.settings.iter().find(|setting| setting.key == key).unwrap().origin.clone();
    assert_eq!(origin("listen.grpc").as_deref(), Some("--set listen.grpc"));
    assert_eq!(origin("listen.http").as_deref(), Some("MERIDIAN_LISTEN__HTTP"));
    assert!(origin("cluster_id").unwrap().ends_with(".toml"));
    assert_eq!(origin("listen.peer"), None);
}

#[test]
fn config_old_key_names_work_with_same_precedence() {
    let file = format!("{GOOD}[limits]\nremembered = 2000\ndelivery_queue = 7\nfloor_bytes_per_s = 5\n");
    let environment = [("MERIDIAN_LIMITS__DELIVERY_WAITING", "8")];
    let loaded = load_with(&file, ".toml", &environment, &[("limits.min_bytes_per_s", "6")]);
    let json: serde_json::Value = serde_json::from_str(&explain(&loaded, true)).unwrap();
    let keys = ["remembered", "tracked_keys", "delivery_queue", "min_bytes_per_s"];
    assert_eq!(
        keys.map(|key| json["settings"][format!("limits.{key}")]["value"].clone()),
        [2000, 2000, 8, 6]
    );
    refused_file("[auth]", "[limits]\nremembered = 2000\ntracked_keys = 2000\n[auth]", "keep one of them");
}

#[test]
fn config_objectives_become_bad_events_per_million() {
    let file = format!("{GOOD}[slo]\nlatency_percent = 99.999\nchanges_percent = 99\n");
    let loaded = load_with(&file, ".toml", &[("MERIDIAN_SLO__FRESHNESS_PERCENT", "99.95")], &[]).unwrap();
    let allowed = Slo::ALL.map(|slo| loaded.config.objectives.allowed_per_million(slo));
    assert_eq!(allowed, [100, 10, 500, 10_000, 1_000, 10_000]);
    let shown = loaded.settings.iter().find(|setting| setting.key == "slo.reads_percent").unwrap();
    assert_eq!(shown.value, 99.99);
}

#[test]
fn config_reads_founders_from_environment() {
    let founders = r#"[{node_id=1,region="us-east",zone="us-east-a",peer="a:1",grpc="a:2"}]"#;
    let loaded = load_with(GOOD, ".toml", &[("MERIDIAN_FOUNDERS", founders)], &[]).unwrap();
    assert_eq!(loaded.config.founders.len(), 1);
}

/// Asserts that this flag causes exactly one problem, which contains `expected`.
fn refused(key: &str, value: &str, expected: &str) {
    let problems = problems(with_flags(&[(key, value)]));
    assert_eq!(problems.len(), 1, "{problems:#?}");
    assert!(problems[0].starts_with(&format!("{key} ")), "{problems:?} does not begin with {key}");
    assert!(problems[0].contains(&format!("(from --set {key})")), "{problems:?}");
    assert!(problems[0].contains(expected), "{problems:?} does not say {expected:?}");
}

#[test]
fn config_certificate_paths_are_relative_to_file() {
    let config = with_flags(&[]).unwrap().config;
    let path = config.peer_tls.unwrap().certificate_file;
    assert!(path.is_absolute() && path.ends_with("node.pem"), "{path:?}");
}

#[test]
fn config_errors_hide_possible_tokens() {
    let key = "auth.operator_token_sha256";
    for (value, expected) in [
        ("operator-verysecret", "never the token itself"),
        ("e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855", "an empty token"),
    ] {
        refused(key, value, expected);
        assert!(!problems(with_flags(&[(key, value)]))[0].contains(value));
    }
    let misplaced = problems(with_flags(&[("auth.token", "operator-verysecret")]));
    assert!(!misplaced[0].contains("verysecret"), "{misplaced:?}");
}

#[test]
fn config_output_hides_join_token() {
    for (value, expected) in [("short", "is not a token"), ("a token with spaces", "is not a token")] {
        refused("join.token", value, expected);
        assert!(!problems(with_flags(&[("join.token", value)]))[0].contains(value));
    }
    let token = "join-abcdefghijklmnop";
    let loaded = with_flags(&[("join.token", token)]);
    for shown in [explain(&loaded, false), explain(&loaded, true), format!("{:?}", loaded.unwrap().config)] {
        assert!(!shown.contains(token), "{shown}");
    }
    let mut file = tempfile::NamedTempFile::new().unwrap();
    writeln!(file, "{token}").unwrap();
    let path = file.path().to_str().unwrap();
    let joined = with_flags(&[("join.token_file", path)]).unwrap().config.join;
    assert_eq!(joined.token.unwrap().expose(), token);
    assert!(with_flags(&[("join.token_file", path), ("join.token", token)]).is_ok());
    let both =
        problems(with_flags(&[("join.token_file", path), ("join.token", "join-anotheranotheranother")]));
    assert!(both[0].starts_with("join.token_file ") && both[0].contains("keep one"), "{both:?}");
}

const JOINER: &str = r#"
cluster_id = "acme"
node_id = 4
region = "us-west"
zone = "us-west-a"
role = "learner"
data_dir = "/var/lib/meridian"
[auth]
operator_token_sha256 = ["0000000000000000000000000000000000000000000000000000000000000000"]
[peer_tls]
certificate_file = "node.pem"
key_file = "node.key"
ca_file = "ca.pem"
[join]
seeds = ["eu.example:7401", "[2001:db8::1]:7401"]
token = "join-abcdefghijklmnop"
"#;

#[test]
fn config_with_seeds_needs_no_founders() {
    let with = |flags: &[(&str, &str)]| load_with(JOINER, ".toml", &[], flags);
    let Loaded { config, warnings, .. } = with(&[]).unwrap();
    assert_eq!((warnings, config.role), (Vec::<String>::new(), Role::Learner));
    let options = config.replication();
    assert_eq!(options.join.seeds, ["eu.example:7401", "[2001:db8::1]:7401"]);
    assert_eq!(
        (options.join.token.as_deref(), options.join.wants_vote),
        (Some("join-abcdefghijklmnop"), false)
    );
    assert_eq!((options.own.peer_address.as_str(), options.founders.len()), ("127.0.0.1:7401", 0));
    assert!(with(&[("role", "voter")]).unwrap().config.replication().join.wants_vote);

    let everywhere = [("insecure", "true"), ("listen.grpc", "0.0.0.0:7400"), ("listen.peer", "[::]:7401")];
    let unknown = problems(with(&everywhere));
    assert_eq!(unknown.len(), 2, "{unknown:#?}");
    for (problem, name) in unknown.iter().zip(["grpc", "peer"]) {
        assert!(problem.starts_with(&format!("advertise.{name}: is missing: listen.{name} is")), "{problem}");
    }
    let told = [&everywhere[..], &[("advertise.grpc", "b:7400"), ("advertise.peer", "b:7401")]].concat();
    let own = with(&told).unwrap().config.replication().own;
    assert_eq!((own.grpc_address.as_str(), own.peer_address.as_str()), ("b:7400", "b:7401"));

    let alone = problems(with(&[("join.seeds", "")]));
    assert!(
        alone[0].starts_with("founders: is missing: list the first voters") && alone.len() == 1,
        "{alone:?}"
    );
    let silent = load_with(&JOINER.replace("token =", "# token ="), ".toml", &[], &[]).unwrap().warnings;
    assert!(silent[0].starts_with("join.token is not set") && silent.len() == 1, "{silent:?}");
}

/// Asserts that this edit of the valid file causes exactly one problem, which contains `expected`.
fn refused_file(from: &str, to: &str, expected: &str) {
    assert!(GOOD.contains(from), "{from:?} is not in the file");
    let problems = problems(load_with(&GOOD.replacen(from, to, 1), ".toml", &[], &[]));
    assert_eq!(problems.len(), 1, "{problems:#?}");
    assert!(problems[0].contains(expected), "{problems:?} does not say {expected:?}");
}

/// Asserts that these changes cause exactly one warning, which begins with `expected`.
fn warned(changes: &[(&str, &str)], flags: &[(&str, &str)], expected: &str) {
    let file = changes.iter().fold(GOOD.to_owned(), |file, (from, to)| {
        assert!(file.contains(from), "{from:?} is not in the file");
        file.replacen(from, to, 1)
    });
    let warnings = load_with(&file, ".toml", &[], flags).unwrap().warnings;
    assert_eq!(warnings.len(), 1, "{warnings:#?}");
    assert!(warnings[0].starts_with(expected), "{warnings:?} does not begin with {expected:?}");
}

#[test]
fn config_likely_mistakes_cause_warnings() {
    let third = &GOOD[GOOD.rfind("[[founders]]").unwrap()..];
    let last_two = &GOOD[GOOD.find("[[founders]]\nnode_id = 2").unwrap()..];
    warned(&[(third, "")], &[], "2 initial members are an even number");
    warned(&[(last_two, "")], &[], "there is only one initial member");
    warned(&[("region = \"eu-west\"", "region = \"ap-south\"")], &[], "region ap-south holds 2 of 3 votes");
    warned(&[], &[("auth.operator_token_sha256", "")], "auth.operator_token_sha256 is empty");
    warned(&[], &[("insecure", "true")], "insecure = true: tokens, keys and documents");
    let tls = [("tls.certificate_file", "node.pem"), ("tls.key_file", "node.key"), ("insecure", "true")];
    warned(&[], &tls, "insecure = true, and everything is encrypted anyway");
    warned(&[], &[("data_dir", "data")], "data_dir \"data\" is relative");
    warned(&[], &[("listen.grpc", "127.0.0.1:7500")], "listen.grpc has port 7500");
    let same_zone = GOOD.replace("eu-west", "ap-south");
    let warnings = load_with(&same_zone, ".toml", &[], &[]).unwrap().warnings;
    assert!(
        warnings.iter().any(|warning| warning.starts_with("founders [2, 3] share zone ap-south-a")),
        "{warnings:?}"
    );
}

#[test]
fn explain_lists_every_setting_with_origin() {
    let loaded = load_with(GOOD, ".toml", &[("MERIDIAN_LOG__LEVEL", "debug")], &[]);
    let text = explain(&loaded, false);
    let line = |key: &str| text.lines().find(|line| line.starts_with(key)).unwrap().to_owned();
    assert!(line("log.level").ends_with("MERIDIAN_LOG__LEVEL"), "{text}");
    assert!(line("raft.heartbeat_interval_ms").ends_with("default"), "{text}");
    let json: serde_json::Value = serde_json::from_str(&explain(&loaded, true)).unwrap();
    assert_eq!(json["valid"], true);
    assert_eq!(json["settings"]["node_id"]["value"], 1);
    assert_eq!(json["settings"]["listen.grpc"]["origin"], "default");
    assert!(loaded.unwrap().settings.iter().all(|it| json["settings"][&it.key]["value"] == it.value));

    let refused = with_flags(&[("node_id", "x")]);
    let json: serde_json::Value = serde_json::from_str(&explain(&refused, true)).unwrap();
    assert_eq!((&json["valid"], &json["problems"][0]["key"]), (&false.into(), &"node_id".into()));
    assert_eq!(json["problems"][0]["value"], "\"x\"");
}

#[test]
fn config_timing_keys_override_profile() {
    let timing = |flags: &[(&str, &str)]| with_flags(flags).unwrap().config.timing;
    for profile in Profile::ALL {
        assert_eq!(timing(&[("raft.profile", profile.name())]), profile.timing());
    }
    let flags = [("raft.profile", "wan"), ("raft.heartbeat_interval_ms", "170")];
    assert_eq!(timing(&flags), Timing { heartbeat_interval_ms: 170, ..Profile::Wan.timing() });
    let mixed = problems(with_flags(&[("raft.profile", "lan"), ("raft.heartbeat_interval_ms", "75")]));
    assert!(mixed[0].contains("at least twice raft.heartbeat_interval_ms (75)"), "{mixed:?}");
}

#[test]
fn config_collector_url_must_match_protocol() {
    let telemetry = |flags: &[(&str, &str)]| with_flags(flags).map(|loaded| loaded.config.telemetry);
    assert_eq!(telemetry(&[]).unwrap(), Telemetry::default());
    let url = |flags: &[(&str, &str)]| telemetry(flags).unwrap().collector.unwrap().url;
    const URL: &str = "telemetry.otlp_url";
    let http = ("telemetry.otlp_protocol", "http");
    assert_eq!(url(&[(URL, "http://a:4317")]), "http://a:4317");
    assert_eq!(url(&[(URL, "https://a"), http]), "https://a/v1/traces");
    assert_eq!(url(&[(URL, "http://a:4318/"), http]), "http://a:4318/v1/traces");
    assert_eq!(url(&[(URL, "http://a/own/path"), http]), "http://a/own/path");
    refused(URL, "a:4317", "write http://host:4317");
    refused(URL, "http://user:secret@a:4317", "OTEL_EXPORTER_OTLP_HEADERS");
    refused(URL, "https://a:4317", "asks for TLS");
    refused("telemetry.otlp_protocol", "thrift", "write grpc or http");
    let push = |flags: &[(&str, &str)]| with_flags(flags).unwrap().config.metrics_push;
    assert_eq!(push(&[]), None);
    let http = [("metrics.otlp_url", "https://a"), ("metrics.otlp_protocol", "http")];
    let (collector, interval) = push(&http).map(|push| (push.collector, push.interval)).unwrap();
    assert_eq!((collector.url.as_str(), interval.as_secs()), ("https://a/v1/metrics", 60));
    refused("metrics.otlp_url", "https://a:4317", "metrics.otlp_protocol = \"http\"");
    refused("metrics.interval_ms", "999", "must be 1000 to");
    refused("telemetry.first_requests", "101", "must be 0 to 100 requests");
    refused("telemetry.slow_after_ms", "0", "must be 1 to 60000 milliseconds");
}
