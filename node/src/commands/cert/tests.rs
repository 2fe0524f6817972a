#![allow(clippy::unwrap_used)]

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::Arc;

use clap::{FromArgMatches as _, Subcommand as _};
use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier as _;
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use tempfile::TempDir;

use super::*;

/// Runs `meridian cert dev`. `words` begins with the cluster id.
fn make(directory: &Path, words: &str) -> anyhow::Result<String> {
    run_line(&format!("cert dev --dir {} --cluster-id {words}", directory.display()))
}

fn run_line(line: &str) -> anyhow::Result<String> {
    let command = Command::augment_subcommands(clap::Command::new("cert"));
    let matches = command.try_get_matches_from(line.split(' ')).unwrap();
    run(Command::from_arg_matches(&matches).unwrap(), true, |_| Ok(Vec::new()))
}

fn made() -> (TempDir, CertificateDir) {
    let directory = tempfile::tempdir().unwrap();
    make(directory.path(), "shop --node 1=localhost,127.0.0.1 --node 2=two.example,::1").unwrap();
    let folder = CertificateDir::at(directory.path());
    (directory, folder)
}

fn certificate(path: &Path) -> CertificateDer<'static> {
    CertificateDer::from_pem_file(path).unwrap()
}

fn roots(folder: &CertificateDir) -> Arc<RootCertStore> {
    let mut roots = RootCertStore::empty();
    roots.add(certificate(&folder.authority().certificate)).unwrap();
    Arc::new(roots)
}

/// Whether a client that trusts the CA accepts the certificate for this server name.
fn is_valid_server(folder: &CertificateDir, path: &Path, name: &str) -> bool {
    let provider = default_provider().into();
    let verifier = WebPkiServerVerifier::builder_with_provider(roots(folder), provider).build().unwrap();
    let name = ServerName::try_from(name.to_owned()).unwrap();
    verifier.verify_server_cert(&certificate(path), &[], &name, &[], UnixTime::now()).is_ok()
}

/// Whether a server that trusts the CA accepts the certificate from a client.
fn is_valid_client(folder: &CertificateDir, path: &Path) -> bool {
    let provider = default_provider().into();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots(folder), provider).build().unwrap();
    verifier.verify_client_cert(&certificate(path), &[], UnixTime::now()).is_ok()
}

#[test]
fn certificate_is_valid_only_for_its_purpose() {
    let (_directory, folder) = made();
    let [public, peer, client] =
        [folder.node(1).public, folder.node(1).peer, folder.client()].map(|pair| pair.certificate);
    let check = |path: &Path, names: &[&str], others: &[&str], is_client: bool| {
        for (name, good) in names.iter().map(|it| (it, true)).chain(others.iter().map(|it| (it, false))) {
            assert_eq!(is_valid_server(&folder, path, name), good, "{} as {name}", path.display());
        }
        assert_eq!(is_valid_client(&folder, path), is_client, "{}", path.display());
    };
    let (own, other) = ("node-1.shop.meridian", "node-2.shop.meridian");
    check(&public, &["localhost", "127.0.0.1"], &["two.example", "::1", own], false);
    check(&peer, &[own], &["localhost", other, "node-1.shop2.meridian"], true);
    check(&client, &[], &["localhost", own], true);
    assert!(is_valid_server(&folder, &folder.node(2).public.certificate, "::1"));
}

#[test]
fn cert_renewal_keeps_ca_and_replaces_named_nodes() {
    let (directory, folder) = made();
    let files = |folder: &CertificateDir| {
        [folder.authority(), folder.client(), folder.node(1).peer, folder.node(2).peer]
            .map(|pair| (fs::read(pair.certificate).unwrap(), fs::read(pair.key).unwrap()))
    };
    let before = files(&folder);
    make(directory.path(), "shop --node 2=two.example --node 3=three.example --renew").unwrap();
    let after = files(&folder);
    assert_eq!((&before[0], &before[2]), (&after[0], &after[2]), "of others than was asked for");
    assert!(before[1] != after[1] && before[3] != after[3]);
    for node_id in 1..=3 {
        let name = format!("node-{node_id}.shop.meridian");
        assert!(is_valid_server(&folder, &folder.node(node_id).peer.certificate, &name));
    }
}

fn renew(words: &str) -> anyhow::Result<serde_json::Value> {
    Ok(serde_json::from_str(&run_line(&format!("cert renew {words}"))?).unwrap())
}

#[test]
fn renewal_of_directory_keeps_names_and_lifetimes() {
    let (directory, folder) = made();
    make(directory.path(), "shop --node 10=ten.example --days 3000 --renew").unwrap();
    let authority = fs::read(folder.authority().certificate).unwrap();
    let key = fs::read(folder.node(2).public.key).unwrap();
    let path = directory.path().display();
    for _ in 0..2 {
        let renewed = renew(&path.to_string()).unwrap();
        let days: Vec<_> =
            renewed["certificates"].as_array().unwrap().iter().map(|it| it["days"].clone()).collect();
        assert_eq!(days, [30, 30, 30, 30, 3_000, 3_000, 3_000]);
        assert_eq!(renewed["certificates"][2]["names"], serde_json::json!(["two.example", "::1"]));
    }
    assert_eq!(fs::read(folder.authority().certificate).unwrap(), authority);
    assert_ne!(fs::read(folder.node(2).public.key).unwrap(), key);
    assert!(is_valid_server(&folder, &folder.node(1).public.certificate, "127.0.0.1"));
    assert!(is_valid_server(&folder, &folder.node(10).peer.certificate, "node-10.shop.meridian"));
    assert!(is_valid_client(&folder, &folder.client().certificate));

    fs::write(directory.path().join(folder::PUBLIC_NAMES_FILE), "lb.example\n").unwrap();
    let renewed = renew(&format!("{path} --days 7")).unwrap();
    assert_eq!(renewed["certificates"][4]["names"], serde_json::json!(["ten.example", "lb.example"]));
    assert_eq!(issued::Issued::read(&folder.node(10).public.certificate).unwrap().days, 7);
    assert!(!is_valid_server(&folder, &folder.node(10).peer.certificate, "lb.example"));
}

#[test]
fn renewal_leaves_foreign_certificates_and_changes_nothing_when_refused() {
    let (directory, folder) = made();
    let path = directory.path().display();
    let foreign = rcgen::generate_simple_self_signed(["*.example".to_owned()]).unwrap().cert.pem();
    fs::write(folder.node(1).public.certificate, &foreign).unwrap();
    let warnings = renew(&path.to_string()).unwrap()["warnings"].to_string();
    assert!(warnings.contains("node-1/public.pem is not renewed"), "{warnings}");
    assert_eq!(fs::read_to_string(folder.node(1).public.certificate).unwrap(), foreign);

    let before = fs::read(folder.node(1).peer.key).unwrap();
    fs::write(folder.client().certificate, "damaged").unwrap();
    for (words, expected) in [
        (path.to_string(), "client.pem is not a certificate"),
        (format!("{path}/node-1"), "name the directory that `meridian init`"),
        (format!("{path}/nowhere"), "name the directory that `meridian init`"),
    ] {
        let error = renew(&words).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    assert_eq!(fs::read(folder.node(1).peer.key).unwrap(), before);
}

#[test]
fn renewal_with_options_keeps_its_defaults_and_warns_of_losses() {
    let directory = tempfile::tempdir().unwrap();
    make(directory.path(), "shop --node 1=one.example,lb.example,::1 --days 365").unwrap();
    let words = format!("--dir {} --cluster-id shop --node 1=one.example", directory.path().display());
    let renewed = renew(&words).unwrap();
    assert_eq!(renewed["days"], 30);
    let warnings = renewed["warnings"].to_string();
    for part in ["no longer has lb.example, ::1", "`--node 1=one.example,lb.example,::1`", "`--days 365`"] {
        assert!(warnings.contains(part), "{warnings}");
    }
    assert_eq!(renew(&words).unwrap()["warnings"], serde_json::json!([]));
}

#[test]
fn cert_without_renew_overwrites_nothing() {
    let (directory, folder) = made();
    let refused = |words: &str, part: &str| {
        let error = make(directory.path(), words).unwrap_err().to_string();
        assert!(error.contains(part), "{part:?} is not told: {error}");
    };
    let before = fs::read(folder.client().key).unwrap();
    refused("shop --node 7=seven.example", "ca-key.pem exists");
    refused("other --node 1=localhost --renew", "not the authority of cluster other");
    refused("shop --node 1=localhost --node 1=127.0.0.1 --renew", "node 1 is given twice");
    fs::remove_file(folder.authority().key).unwrap();
    refused("shop --node 1=localhost --renew", "`meridian cert create`");
    fs::remove_file(folder.authority().certificate).unwrap();
    refused("shop --node 1=localhost", "exists");
    assert_eq!(fs::read(folder.client().key).unwrap(), before);
}

#[test]
fn cert_refuses_cluster_id_that_is_not_dns_name() {
    let directory = tempfile::tempdir().unwrap();
    for id in ["a-", "a..b", &"a".repeat(64)] {
        let error = make(directory.path(), &format!("{id} --node 1=localhost")).unwrap_err().to_string();
        assert!(error.contains("cannot be used in a certificate"), "{error}");
    }
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
}

#[test]
fn cert_keys_are_private_and_match_certificates() {
    let (_directory, folder) = made();
    for pair in [folder.authority(), folder.client(), folder.node(1).public, folder.node(2).peer] {
        assert_eq!(fs::metadata(&pair.key).unwrap().permissions().mode() & 0o777, 0o600);
        let key = PrivateKeyDer::from_pem_file(&pair.key).unwrap();
        let signing = default_provider().key_provider.load_private_key(key).unwrap();
        rustls::sign::CertifiedKey::new(vec![certificate(&pair.certificate)], signing).keys_match().unwrap();
    }
}

#[test]
fn cert_node_parses_id_and_names() {
    let check = |text: &str, expected: Result<(u64, &[&str]), &str>| match (text.parse::<Node>(), expected) {
        (Ok(node), Ok((id, names))) => {
            assert_eq!(node.to_string(), format!("{id}={}", names.join(",")));
        }
        (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{error}"),
        (parsed, _) => panic!("{text:?} gives {parsed:?}"),
    };
    check("1=localhost, 127.0.0.1", Ok((1, &["localhost", "127.0.0.1"])));
    check("9=::1", Ok((9, &["::1"])));
    check("localhost", Err("write the node's id"));
    check("0=localhost", Err("not a node id"));
    check("x=localhost", Err("not a node id"));
    check("1=", Err("neither a host name"));
    check("1=a b", Err("neither a host name"));
    check("1=localhost:7400", Err("neither a host name"));
}
