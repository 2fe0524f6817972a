//! Configurations that are refused, with the expected error text.

use super::*;

#[test]
fn config_invalid_value_is_refused_with_remedy() {
    refused("cluster_id", "A b", "is not a name");
    refused("cluster_id", "", "is not a name");
    refused("node_id", "one", "whole number");
    refused("node_id", "-1", "whole number");
    refused("node_id", "9", "not listed in founders");
    refused("role", "leader", "write voter or learner");
    refused("role", "learner", "the nodes in founders are the first voters");
    refused("advertise.grpc", "a", "is not host:port");
    refused("advertise.grpc", "0.0.0.0:7400", "cannot be dialled");
    refused("advertise.peer", "a:7401", "differs from the founders entry of this node (127.0.0.1:7401)");
    refused("join.seeds", "a", "write host:port of the peer listener");
    refused("join.seeds", "a:1,0.0.0.0:1", "others can dial");
    refused("join.token_sha256", "abc", "never the token itself");
    refused("join.forget_after_ms", "5", "must be 60000 to 2592000000 milliseconds");
    refused("join.token_file", "/nowhere/token", "cannot be read");
    refused("freshness.degraded_after_ms", "999", "must be 1000 to 86400000 milliseconds");
    refused("freshness.degraded_after_ms", "5 s", "whole number");
    refused("freshness.bound_ms", "999", "must be 1000 to");
    refused("freshness.bound_ms", "4999", "at least freshness.degraded_after_ms (5000)");
    for percent in ["100", "49.9", "-1", "NaN", "inf", "99,9", "many"] {
        refused("slo.reads_percent", percent, "must be 50 to 99.999 percent");
    }
    refused("network.http.forwarded_from", "0.0.0.0/0", "list only the proxies");
    refused("network.grpc.proxy_protocol_from", "::/0", "list only the proxies");
    refused("network.forwarded_header", "x-real-ip", "write x-forwarded-for or forwarded");
    refused("slo.latency_ms", "0", "must be 1 to 60000 milliseconds");
    refused("slo.propagation_ms", "9", "must be 10 to 3600000 milliseconds");
    refused("drain.window_ms", "600001", "must be 0 to 600000 milliseconds");
    refused("backup.interval_ms", "999", "must be ");
    refused("backup.keep", "0", "must be 1 to 10000 backups");
    refused("backup.url", "nowhere", "is not a URL");
    refused("backup.url", "s3://key:secret@bucket", "credentials belong in the environment");
    refused("events.sink_url", "collector:8080", "is not a URL for events");
    refused("events.sink_url", "s3://bucket", "write http://host:port/path");
    refused("events.sink_url", "https://me:secret@collector", "belongs in events.sink_token");
    refused("events.sink_format", "xml", "write lines or otlp");
    refused("events.sink_token", "short", "is not a token");
    refused("events.spool_bytes", "1000", "must be 1048576 to");
    refused("region", "eu-west", "differs from the founders entry of node 1 (\"us-east\")");
    refused("zone", "us-east-b", "differs from the founders entry");
    refused("data_dir", "", "is empty");
    refused("insecure", "maybe", "neither true nor false");
    refused("peer_tls.key_file", "node.pem", "holds no private key");
    refused("peer_tls.ca_file", "nowhere.pem", "cannot be read");
    refused("cluster_id", "acme-", "cannot be part of a DNS name");
    refused("cluster_id", "acme..eu", "cannot be part of a DNS name");
    refused("listen.grpc", "localhost:7400", "is not ip:port");
    refused("listen.grpc", "127.0.0.1", "is not ip:port");
    refused("listen.grpc", "0.0.0.0:7400", "set insecure = true");
    refused("listen.admin", "[::]:7403", "set insecure = true");
    refused("listen.http", "127.0.0.1:7400", "is the address of listen.grpc too");
    refused("raft.heartbeat_interval_ms", "0", "must be 1 to 60000");
    refused("raft.election_timeout_min_ms", "149", "at least twice raft.heartbeat_interval_ms (75)");
    refused("raft.election_timeout_max_ms", "250", "above raft.election_timeout_min_ms (250)");
    refused("raft.profile", "moon", "write lan, default, wan or global");
    refused("log.format", "xml", "write text or json");
    refused("log.level", "a=b=c", "is not a log filter");
    refused("listen.grcp", "127.0.0.1:1", "is an unknown key; known in listen: grpc, peer, http, admin");
    refused("nodeid", "1", "is an unknown key");
    refused("listen", "127.0.0.1:1", "is not a table");
    refused("founders", "127.0.0.1:1", "is not a list of tables");
    refused("founders", "[]", "is empty");
}

#[test]
fn config_without_tls_requires_insecure() {
    let plain = GOOD.replacen(
        "[peer_tls]\ncertificate_file = \"node.pem\"\nkey_file = \"node.key\"\nca_file = \"ca.pem\"\n",
        "",
        1,
    );
    let check = |file: &str, flags: &[(&str, &str)], expected: &[&str]| {
        let found = match load_with(file, ".toml", &[], flags) {
            Ok(_) => Vec::new(),
            Err(invalid) => invalid.problems.iter().map(Problem::to_string).collect(),
        };
        assert_eq!(found.len(), expected.len(), "{flags:?}: {found:#?}");
        for (problem, expected) in found.iter().zip(expected) {
            assert!(problem.starts_with(expected), "{problem} does not begin with {expected}");
        }
    };
    let far =
        [("listen.grpc", "0.0.0.0:7400"), ("listen.http", "[::]:7402"), ("listen.admin", "10.0.0.1:7403")];
    let tls = [("tls.certificate_file", "node.pem"), ("tls.key_file", "node.key")];
    check(&plain, &[], &["peer_tls: is missing"]);
    check(&plain, &[("insecure", "true")], &[]);
    check(&plain, &[&far[..], &[("insecure", "true")]].concat(), &[]);
    check(GOOD, &far, &["listen.grpc", "listen.http", "listen.admin"]);
    check(GOOD, &[&far[..], &tls].concat(), &[]);
    check(GOOD, &[("listen.peer", "0.0.0.0:7401")], &[]);
    check(GOOD, &tls[..1], &["tls.key_file: is missing"]);
    let asked = [("tls.client_certificates", "required")];
    check(GOOD, &[&tls[..], &asked].concat(), &["tls.client_certificates"]);
    let unasked = [("tls.client_ca_file", "ca.pem")];
    check(GOOD, &[&tls[..], &unasked].concat(), &["tls.client_ca_file"]);
    check(GOOD, &[&tls[..], &unasked, &asked].concat(), &[]);
    check(&plain, &[("peer_tls.ca_file", "ca.pem")], &["peer_tls.certificate_file", "peer_tls.key_file"]);
}

#[test]
fn config_invalid_file_is_refused_with_remedy() {
    refused_file(
        "cluster_id = \"acme\"",
        "",
        "cluster_id: is missing: add it to the file, or set MERIDIAN_CLUSTER_ID",
    );
    refused_file("node_id = 1\n", "node_id = \"1\"\n", "node_id = \"1\" (from ");
    refused_file("node_id = 1\n", "node_id = 1.5\n", "whole number");
    refused_file("region = \"us-east\"\n", "region = 7\n", "region = 7 (from ");
    refused_file("node_id = 2\n", "", "founders[1].node_id: is missing");
    refused_file("node_id = 2\n", "node_id = 0\n", "founders[1].node_id = 0");
    refused_file("node_id = 2\n", "node_id = 3\n", "founders[2].node_id = 3");
    refused_file("eu.example:7401", "eu.example:7400", "founders[1].grpc");
    refused_file("eu.example:7401", "0.0.0.0:7401", "cannot be dialled");
    refused_file("eu.example:7401", "eu.example", "is not host:port");
    refused_file("eu.example:7401", "http://eu.example:7401", "is not host:port");
    refused_file("node_id = 2\n", "node_id = 2\nweight = 2\n", "founders[1].weight (from ");
    refused_file("node_id = 1\n", "node_id = \n", "is not TOML: line 3:");
}

#[test]
fn config_reports_all_problems_together() {
    let found = problems(with_flags(&[
        ("cluster_id", "A"),
        ("raft.heartbeat_interval_ms", "1000"),
        ("listen.grpc", "0.0.0.0:7400"),
        ("surprise", "1"),
        ("data_dir", ""),
    ]));
    assert_eq!(found.len(), 5, "{found:#?}");
}

#[test]
fn config_unreadable_file_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let check = |path: &std::path::Path, expected: &str| {
        let problems = problems(load(Sources::of_file(path)));
        assert_eq!(problems.len(), 1);
        assert!(problems[0].starts_with(&path.display().to_string()), "{problems:?}");
        assert!(problems[0].contains(expected), "{problems:?} does not say {expected:?}");
        assert!(!problems[0].contains('\n'), "{problems:?}");
    };
    check(&directory.path().join("none.toml"), "cannot be read");
    check(directory.path(), "cannot be read");
    for (name, content, expected) in [
        ("a.toml", &b"\x00\xff"[..], "cannot be read"),
        ("b.toml", b"[[[", "is not TOML: line 1"),
        ("c.json", b"[1]", "is not a JSON object"),
        ("d.json", b"{\"node_id\": 1,}", "line 1"),
        ("e.toml", &[b'#'; (1 << 20) + 1], "is over 1048576 bytes"),
    ] {
        let path = directory.path().join(name);
        std::fs::write(&path, content).unwrap();
        check(&path, expected);
    }
}

#[test]
fn config_limits_have_ranges_and_zero_disables() {
    let limits = |flags: &[(&str, &str)]| with_flags(flags).map(|loaded| loaded.config.limits);
    assert_eq!(limits(&[]).unwrap(), Limits::default());
    let given = limits(&[
        ("limits.key_per_s", "0"),
        ("limits.peer_per_s", "200"),
        ("limits.stream_age_ms", "60000"),
        ("limits.shed_fetches_after_ms", "0"),
    ]);
    let given = given.unwrap();
    assert_eq!((given.key, given.shed_fetches_after), (None, None));
    assert_eq!(given.peer.map(|quota| quota.to_string()).as_deref(), Some("200/s, burst 10000"));
    assert_eq!((given.stream_age.as_secs(), given.streams), (60, Limits::default().streams));

    for (key, value, problem) in [
        ("total_per_s", "-5", "is not a whole number"),
        ("total_per_s", "1000001", "is not a valid limit: a rate of 1000001 per second makes no sense"),
        ("key_burst", "0", "is not a valid limit: a burst of 0 makes no sense: give 1 to 1000000"),
        ("key_burst", "18446744073709551615", "makes no sense: give 1 to 1000000"),
        ("tracked_keys", "1", "must be 1024 to 4194304"),
        ("delivery_bytes", "1000", "must be 4194304 to 1099511627776 bytes"),
        ("delivery_queue", "0", "must be 1 to 1000000 responses"),
        ("streams", "0", "must be 1 to 1000000 streams"),
        ("streams_per_key", "9999999", "must be 1 to 1000000 streams"),
        ("stream_age_ms", "999", "must be 1000 to 604800000 milliseconds"),
        ("connections", "0", "must be 1 to 1000000 connections"),
        ("min_bytes_per_s", "0", "must be 1 to 1048576 bytes per second"),
        ("floor_grace_ms", "1", "must be 1000 to 600000 milliseconds"),
        ("shed_fetches_after_ms", "5", "must be 10 to 400 milliseconds, or 0 for never"),
        ("shed_streams_after_ms", "500", "must be 10 to 400 milliseconds, or 0 for never"),
        ("shed_streams_after_ms", "50", "must be at least limits.shed_fetches_after_ms (100)"),
    ] {
        refused(&format!("limits.{key}"), value, problem);
    }
}

#[test]
fn config_open_console_requires_loopback() {
    let far = [("insecure", "true"), ("listen.admin", "0.0.0.0:7403"), ("console.open", "true")];
    assert!(with_flags(&far[..2]).is_ok());
    let problems = problems(with_flags(&far));
    assert!(
        problems.len() == 1 && problems[0].contains("let listen.admin be a loopback address"),
        "{problems:?}"
    );
    assert!(with_flags(&far[2..]).unwrap().config.console_is_open);
}

#[test]
fn config_refuses_certificate_of_other_node() {
    let problems = problems(with_flags(&[("node_id", "3"), ("region", "ap-south"), ("zone", "ap-south-a")]));
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].starts_with("peer_tls.certificate_file"), "{problems:?}");
    assert!(problems[0].contains("node-3.acme.meridian"), "{problems:?}");
}
