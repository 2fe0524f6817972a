#![allow(clippy::unwrap_used)]

use rustls::client::verify_server_name;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::server::ParsedCertificate;

use super::super::tests::{THREE, init, run_line};
use super::*;

/// The directory of three founders, and what `init` printed.
fn founded(words: &str) -> (TempDir, serde_json::Value) {
    let directory = tempfile::tempdir().unwrap();
    let output = init(directory.path(), &format!("{THREE} {words}")).unwrap();
    (directory, output)
}

fn add(directory: &TempDir, words: &str) -> anyhow::Result<serde_json::Value> {
    run_line(&format!("init {} --no-compare --add {words}", directory.path().display()))
}

fn sources(directory: &TempDir, file: &str) -> Sources {
    Sources::of_file(directory.path().join(file))
}

#[test]
fn added_node_has_the_settings_and_public_names_of_the_founders() {
    let (cluster, output) = founded("--profile wan --join-token --public-name lb.example --data-dir /srv/m");
    let first = cluster.path().join("node-1/node.toml");
    let edited = fs::read_to_string(&first).unwrap().replace("0.0.0.0:7403", "127.0.0.1:7403");
    fs::write(&first, format!("\u{feff}{edited}\n[limits]\nstreams = 77\n").replace('\n', "\r\n")).unwrap();
    let token = cluster.path().join("join-token");
    fs::write(&token, format!("{}\r\n", output["join_token"].as_str().unwrap())).unwrap();
    let words = format!("4=sa-east/b@four.example:7500 --role voter --join-token-file {}", token.display());
    assert_eq!(add(&cluster, &words).unwrap()["warnings"], serde_json::json!([]));

    fs::rename(cluster.path().join("node-4"), cluster.path().join("moved")).unwrap();
    let founder = config::load(Sources::of_file(first)).unwrap().config;
    let added = config::load(sources(&cluster, "moved/node.toml")).unwrap().config;
    assert_eq!((added.node_id, added.region.as_str(), added.role), (4, "sa-east", config::Role::Voter));
    assert_eq!((added.timing, added.limits.streams), (founder.timing, 77));
    assert_eq!(added.operator_token_hashes, founder.operator_token_hashes);
    assert_eq!(added.join.token_sha256, founder.join.token_sha256);
    assert_eq!(added.join.token.unwrap().expose(), output["join_token"].as_str().unwrap());
    assert_eq!((added.join.seeds.len(), added.founders.len()), (3, 0));
    assert_eq!(added.data_dir, Path::new("/srv/m"));
    assert_eq!(added.advertise.peer.to_string(), "four.example:7501");
    assert_eq!(
        [added.listen.grpc, added.listen.admin].map(|it| it.to_string()),
        ["[::]:7500", "127.0.0.1:7503"]
    );
    assert_eq!(
        fs::metadata(cluster.path().join("moved/join-token")).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let certificate = CertificateDer::from_pem_file(cluster.path().join("moved/public.pem")).unwrap();
    for name in ["four.example", "lb.example", "localhost"] {
        verify_server_name(&ParsedCertificate::try_from(&certificate).unwrap(), &name.try_into().unwrap())
            .unwrap();
    }
}

#[test]
fn added_edge_loads_once_it_has_its_token() {
    for words in ["--client-certificates required", "--no-tls"] {
        let (cluster, _) = founded(words);
        let output = add(&cluster, "1=sa-east/a@10.4.0.1 --role edge").unwrap();
        assert_eq!(output["warnings"], serde_json::json!([]));
        fs::write(output["token_file"].as_str().unwrap(), "a-token-of-an-edge\n").unwrap();
        let edge = config::edge::load(sources(&cluster, "edge-1/edge.toml")).unwrap().config;
        assert_eq!(edge.upstream.endpoints.len(), 3);
        assert_eq!(edge.upstream.tls.is_some_and(|tls| tls.identity.is_some()), words != "--no-tls");
        assert!(edge.common.operator_token_hashes.is_empty());
        assert!(!cluster.path().join("edge-1/peer-key.pem").exists());
    }
}

#[test]
fn added_edge_gets_only_the_secrets_and_names_that_are_asked_for() {
    let (cluster, _) = founded("--public-name lb.example");
    let first = cluster.path().join("node-1");
    let secrets = r#"
        [bundle]
        key_file = "signing.pem"
        [metrics]
        otlp_protocol = "http"
        otlp_url = "https://metrics.example/?key=SECRET"
        [events]
        sink_url = "https://sink.example/"
        sink_token = "SECRET-of-the-sink"
        relay = [{ environment = "shop/live", url = "https://vendor.example/api", key_file = "relay-key" }]
    "#;
    fs::write(first.join(NODE_FILE), fs::read_to_string(first.join(NODE_FILE)).unwrap() + secrets).unwrap();
    fs::write(first.join("signing.pem"), "SECRET").unwrap();
    fs::write(first.join("relay-key"), "SECRET-of-the-relay").unwrap();
    for (id, options, given, left_out) in [
        (1, "--days 90", 0, 4),
        (2, "--with-secrets events", 2, 3),
        (3, "--with-secrets bundle,events,telemetry --public-name lb.example", 4, 0),
    ] {
        let output = add(&cluster, &format!("{id}=a/a@10.4.0.{id} --role edge {options}")).unwrap();
        assert_eq!(output["left_out"].as_array().unwrap().len(), left_out, "{output}");
        let edge = cluster.path().join(format!("edge-{id}"));
        let files =
            fs::read_dir(&edge).unwrap().map(|file| fs::read_to_string(file.unwrap().path()).unwrap());
        assert_eq!(files.collect::<String>().matches("SECRET").count(), given, "{options}");
        let certificate = CertificateDer::from_pem_file(edge.join("public.pem")).unwrap();
        let parsed = ParsedCertificate::try_from(&certificate).unwrap();
        assert_eq!(verify_server_name(&parsed, &"lb.example".try_into().unwrap()).is_ok(), id == 3);
    }
}

#[test]
fn addition_that_cannot_work_is_refused_and_leaves_nothing() {
    let (cluster, output) = founded("--join-token");
    let wrong = cluster.path().join("wrong");
    fs::write(&wrong, output["operator_token"].as_str().unwrap()).unwrap();
    fs::create_dir(cluster.path().join("node-9")).unwrap();
    let entries = || fs::read_dir(cluster.path()).unwrap().count();
    let refused = |words: &str, expected: &str| {
        let before = entries();
        let error = format!("{:#}", add(&cluster, words).unwrap_err());
        assert!(error.contains(expected), "{error}");
        assert_eq!(entries(), before);
    };
    refused("2=a/a@10.4.0.1", "node id 2 is taken, and an id is never used again: choose 4");
    refused("9=a/a@10.4.0.1", "nothing is overwritten");
    refused("4=a/a@localhost", "cannot reach each other");
    refused(&format!("4=a/a@10.4.0.1 --join-token-file {}", wrong.display()), "does not hold a token that");
    fs::remove_file(cluster.path().join("ca-key.pem")).unwrap();
    refused("4=a/a@10.4.0.1", "pass --own-certificates");

    let warnings = add(&cluster, "4=a/a@10.0.0.1 --own-certificates").unwrap()["warnings"].to_string();
    assert!(warnings.contains("node 1 has the same ports") && warnings.contains("peer_tls."), "{warnings}");
    let error = add(&tempfile::tempdir().unwrap(), "4=a/a@10.4.0.1").unwrap_err().to_string();
    assert!(error.contains("name the directory that `meridian init` wrote"), "{error}");
}
