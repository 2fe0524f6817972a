//! Bad input gets an error with a remedy, is never applied in part, and does not disturb the node.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};

use meridian_proto::admin::{CreateEnvironmentRequest, CreateProjectRequest, PublishRequest};
use meridian_proto::config::Format;
use meridian_testing::skip;
use rustix::process::geteuid;
use serde_json::json;
use tonic::{Code, Status};

use super::support::{
    Cluster, ManualCluster, admin, bearer, file, gates, http_get, meridian, send_garbage, shared,
};

const DOCUMENT_BYTES: usize = 4_190_000;

/// An error message must not echo a large input.
const MESSAGE_BYTES: usize = 1_000;

/// An environment with one release that must stay the newest.
struct Untouched<'a> {
    cluster: &'a Cluster,
    environment: String,
}

impl<'a> Untouched<'a> {
    fn new(project: &str) -> Untouched<'a> {
        let cluster = shared();
        let environment = cluster.environment(project);
        cluster.publish(&environment, "statsig", gates(&[("checkout", true)]), &[]).ok();
        Self { cluster, environment }
    }

    /// Asserts that the publish is refused with each of `parts` and creates no version.
    fn refuses(&self, format: &str, document: impl AsRef<[u8]>, parts: &[&str]) {
        self.cluster.publish(&self.environment, format, document, &[]).fails(5, parts);
        assert_eq!(self.cluster.version(&self.environment), 1);
    }
}

#[test]
fn publish_invalid_json_is_refused() {
    let environment = Untouched::new("invalid-json");
    for format in ["json", "statsig", "flagd"] {
        environment.refuses(format, r#"{"a": 1,"#, &["json", "$"]);
        environment.refuses(format, "", &["json"]);
        environment.refuses(format, b"\xff\xfe{}", &["json"]);
    }
}

#[test]
fn publish_malformed_spec_is_refused() {
    let environment = Untouched::new("malformed-spec");
    let good = gates(&[("checkout", true)]);
    let broken = |from: &str, to: &str| {
        let broken = good.replacen(from, to, 1);
        assert_ne!(broken, good, "{from} is not in the document");
        broken
    };
    environment.refuses(
        "statsig",
        broken(r#""rules""#, r#""rulez""#),
        &["$.feature_gates.checkout", "rules"],
    );
    environment.refuses("statsig", broken(r#"["everyone"]"#, r#"["nobody"]"#), &["nobody"]);
    environment.refuses("statsig", broken(r#""condition_map""#, r#""conditions""#), &["condition_map"]);
    environment.refuses("flagd", r#"{"flags": {"a": {"state": "ENABLED"}}}"#, &["variants"]);
    environment.refuses("flagd", "{}", &["flags"]);
}

#[tokio::test]
async fn publish_oversized_document_is_refused() {
    let environment = Untouched::new("too-large");
    let padded = |bytes: usize| format!("\"{}\"", "x".repeat(bytes - 2));
    environment.refuses("json", padded(DOCUMENT_BYTES + 1), &["4190000 bytes"]);

    // The command checks the highest bound before sending, so the node's check needs a plain client.
    let (project, name) = environment.environment.split_once('/').unwrap();
    let publish = |bytes: usize| PublishRequest {
        project: project.to_owned(),
        environment: name.to_owned(),
        format: Format::Json.into(),
        document: padded(bytes).into(),
        ..Default::default()
    };
    let cluster = environment.cluster;
    let mut admin = admin(cluster.solo()).await;
    for bytes in [DOCUMENT_BYTES + 1, 9 << 20, 25_000_001, 26_000_001] {
        let refused = admin.publish(bearer(&cluster.operator_token, publish(bytes))).await.unwrap_err();
        assert!([Code::InvalidArgument, Code::OutOfRange].contains(&refused.code()), "{bytes}: {refused:?}");
        assert!(refused.message().len() < MESSAGE_BYTES);
        assert_eq!(cluster.version(&environment.environment), 1);
    }
    cluster.publish(&environment.environment, "json", padded(DOCUMENT_BYTES), &["--accept", "format"]).ok();
    assert_eq!(cluster.version(&environment.environment), 2);
}

#[tokio::test]
async fn publish_unknown_format_is_refused() {
    let environment = Untouched::new("unknown-format");
    let cluster = environment.cluster;
    cluster.publish(&environment.environment, "yaml", "{}", &[]).fails(2, &["yaml", "json, statsig, flagd"]);

    let (project, name) = environment.environment.split_once('/').unwrap();
    let mut admin = admin(cluster.solo()).await;
    for format in [0, 99, -1] {
        let request = PublishRequest {
            project: project.to_owned(),
            environment: name.to_owned(),
            format,
            document: "{}".into(),
            ..Default::default()
        };
        let refused = admin.publish(bearer(&cluster.operator_token, request)).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
        assert!(refused.message().contains("format"), "{refused:?}");
    }
    assert_eq!(cluster.version(&environment.environment), 1);
}

#[test]
fn command_on_missing_resource_exits_with_3() {
    let environment = Untouched::new("unknown-things");
    let file = file("{}");
    let path = file.path().to_str().unwrap();
    let check = |line: &[&str], parts: &[&str]| {
        environment.cluster.meridian(line).fails(3, &[parts, &["hint:"]].concat());
    };
    check(&["publish", "nowhere/live", path, "--format", "json"], &["nowhere"]);
    check(&["publish", "unknown-things/nowhere", path, "--format", "json"], &["unknown-things/nowhere"]);
    check(&["env", "create", "nowhere/live"], &["nowhere"]);
    check(&["key", "create", "unknown-things/nowhere"], &["unknown-things/nowhere"]);
    check(&["key", "revoke", "0123456789abcdef"], &["0123456789abcdef"]);
    check(&["get", "nowhere/live"], &["nowhere"]);
    check(&["get", &environment.environment, "--version", "9"], &["version 9"]);
    check(&["rollback", &environment.environment, "--to", "9"], &["version 9"]);
    check(&["history", "nowhere/live"], &["nowhere"]);
    assert_eq!(environment.cluster.version(&environment.environment), 1);
}

#[test]
fn publish_with_wrong_expected_version_conflicts() {
    let environment = Untouched::new("conflict");
    for expected in ["0", "2", "18446744073709551615"] {
        let ran = shared().publish(&environment.environment, "json", "{}", &["--expect-version", expected]);
        ran.fails(4, &["version 1", "--expect-version 1"]);
    }
    assert_eq!(environment.cluster.version(&environment.environment), 1);
}

#[tokio::test]
async fn create_with_invalid_name_is_refused() {
    let cluster = shared();
    let mut admin = admin(cluster.solo()).await;
    let check = |refused: Status| {
        // An oversized message is refused before its name is parsed.
        assert!([Code::InvalidArgument, Code::OutOfRange].contains(&refused.code()), "{refused:?}");
        assert!(refused.message().len() < MESSAGE_BYTES, "{} bytes", refused.message().len());
        assert!(!refused.message().contains('\0'), "{refused:?}");
    };
    for name in ["", "nul\0byte", "UPPER", "two words", "../up", "ä", &"x".repeat(65), &"x".repeat(10 << 20)]
    {
        let request = CreateProjectRequest { project: name.to_owned(), ..Default::default() };
        check(admin.create_project(bearer(&cluster.operator_token, request)).await.unwrap_err());
        let request = CreateEnvironmentRequest {
            project: "demo".to_owned(),
            environment: name.to_owned(),
            ..Default::default()
        };
        check(admin.create_environment(bearer(&cluster.operator_token, request)).await.unwrap_err());
    }
    let after = cluster.meridian(&["project", "list"]).ok();
    for absent in ["nul", "UPPER", "two words", "xxxxx"] {
        assert!(!after.contains(absent), "{after}");
    }
}

#[test]
fn start_with_unknown_config_key_fails() {
    let node = &ManualCluster::new(1).nodes[0];
    let text = fs::read_to_string(&node.config).unwrap();
    fs::write(&node.config, format!("heartbeet_ms = 5\n{text}")).unwrap();
    node.refuses_start(&["heartbeet_ms", node.config.to_str().unwrap()]);
    assert!(!node.data_dir.exists());
    meridian(&["check-config", node.config.to_str().unwrap()]).fails(2, &["heartbeet_ms"]);
}

#[test]
fn json_config_with_byte_order_mark_is_read() {
    let node = &ManualCluster::new(1).nodes[0];
    let settings: serde_json::Value = toml::from_str(&fs::read_to_string(&node.config).unwrap()).unwrap();
    let config = file(format!("\u{feff}{settings}"));
    meridian(&["check-config", config.path().to_str().unwrap()]).ok();
}

#[test]
fn start_with_port_in_use_fails() {
    let node = &ManualCluster::new(1).nodes[0];
    for (key, address) in node.listen.by_key() {
        let _held = TcpListener::bind(address).unwrap();
        node.refuses_start(&[&address.to_string(), key]);
    }
}

#[test]
fn start_with_unusable_data_directory_fails() {
    let node = &ManualCluster::new(1).nodes[0];
    fs::write(&node.data_dir, "not a directory").unwrap();
    node.refuses_start(&[node.data_dir.to_str().unwrap(), "not a directory"]);

    if geteuid().is_root() {
        skip("a directory without permissions: root reads it all the same");
        return;
    }
    fs::remove_file(&node.data_dir).unwrap();
    fs::create_dir(&node.data_dir).unwrap();
    fs::set_permissions(&node.data_dir, std::os::unix::fs::PermissionsExt::from_mode(0o000)).unwrap();
    node.refuses_start(&[node.data_dir.to_str().unwrap(), "ermission"]);
}

#[test]
fn start_with_damaged_log_fails_and_keeps_log() {
    let (cluster, _) = stopped_with_data();
    let node = &cluster.nodes[0];
    let log = largest_file(&node.data_dir.join("group-1/log"));
    let damaged = damage(&log);
    node.refuses_start(&["damaged", "group-1/log", "new node id"]);
    assert_eq!(fs::read(&log).unwrap(), damaged, "the log was changed");
}

#[test]
fn damaged_snapshot_is_set_aside_at_start() {
    let (mut cluster, document) = stopped_with_data();
    let node = &mut cluster.nodes[0];
    let (backups, snapshots) = (tempfile::tempdir().unwrap(), node.data_dir.join("group-1/snapshots"));
    node.start_ready();
    node.meridian(&["backup", backups.path().join("backup").to_str().unwrap()]).ok();
    assert_eq!(node.stop().code(), Some(0));
    damage(&largest_file(&snapshots));
    node.start_ready();
    assert_eq!(node.meridian(&["get", "shop/live"]).ok(), document);
    assert_eq!(node.meridian(&["get", "shop/live", "--version", "1"]).ok(), numbered(1));
    assert_eq!(largest_file(&snapshots).extension().unwrap(), "damaged");
}

/// A node that was stopped after some releases, and the newest document.
fn stopped_with_data() -> (ManualCluster, String) {
    let mut cluster = ManualCluster::seeded(1, &numbered(1));
    for release in 2..=5 {
        cluster.publish(&numbered(release)).ok();
    }
    assert_eq!(cluster.nodes[0].stop().code(), Some(0));
    (cluster, numbered(5))
}

fn numbered(release: usize) -> String {
    json!({"release": release, "text": "some more words ".repeat(release)}).to_string()
}

fn files(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

fn largest_file(directory: &Path) -> PathBuf {
    files(directory).into_iter().max_by_key(|path| path.metadata().unwrap().len()).expect("there are files")
}

/// Flips many bytes, because a single position may hold only superseded data. Returns the new content.
fn damage(path: &Path) -> Vec<u8> {
    let mut bytes = fs::read(path).unwrap();
    let written = bytes.iter().rposition(|byte| *byte != 0).expect("something was written");
    for byte in bytes[..written].iter_mut().skip(written / 4).step_by(64) {
        *byte = !*byte;
    }
    fs::write(path, &bytes).unwrap();
    bytes
}

#[test]
fn peer_of_other_cluster_is_refused() {
    let home = ManualCluster::new(1).start();
    home.meridian(&["project", "create", "shop"]).ok();
    let mut stranger = ManualCluster::of_cluster("other", 1, &[home.nodes[0].listen]);
    let node = &mut stranger.nodes[0];
    node.start();
    node.wait_unready("belongs to cluster");
    node.wait_says("belongs to cluster");
    let said = node.kill_and_read();
    assert!(said.contains("belongs to cluster \"acme\"") && said.contains("\"other\""), "{said}");
    let nodes = home.status();
    assert_eq!((nodes.len(), &nodes[0]["healthy"]), (1, &json!(true)));
    home.meridian(&["env", "create", "shop/live"]).ok();
}

#[test]
fn garbage_on_every_port_leaves_node_serving() {
    let cluster = shared();
    let grpc = cluster.solo();
    let (host, port) = grpc.rsplit_once(':').unwrap();
    let peer = format!("{host}:{}", port.parse::<u16>().unwrap() + 1);
    let (http, admin) = (&cluster.http["solo"], &cluster.admin["solo"]);
    let noise: Vec<u8> = (0..65_536_u32).map(|i| (i.wrapping_mul(2_654_435_761) >> 13) as u8).collect();
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
    for garbage in [
        noise.clone(),
        vec![0; 65_536],
        [&preface[..], &noise].concat(),
        // A settings frame that claims to be 16 MB long.
        [&preface[..], &[0xff, 0xff, 0xff, 4, 0, 0, 0, 0, 0]].concat(),
        b"GET /\0 HTTP/9.9\r\n\r\n".to_vec(),
        format!("GET /{} HTTP/1.1\r\n\r\n", "x".repeat(1 << 20)).into_bytes(),
        // A TLS client's first bytes.
        [&[0x16, 0x03, 0x01, 0x02, 0x00, 0x01][..], &noise[..512]].concat(),
    ] {
        for address in [grpc, &peer, http, admin] {
            send_garbage(address, &garbage);
        }
        assert_eq!(http_get(admin, "/readyz").unwrap().0, 200);
    }
    cluster.meridian(&["get", "demo/production"]).ok();
    let log = fs::read_to_string(Path::new(&cluster.data_dir).join("solo.log")).unwrap();
    assert!(!log.contains("panicked"), "{log}");
}

#[test]
fn command_at_wrong_port_names_it_and_changes_nothing() {
    let cluster = ManualCluster::seeded(1, "1");
    let listen = cluster.nodes[0].listen;
    let document = file("2");
    let publish = ["publish", "shop/live", document.path().to_str().unwrap(), "--format", "json"];
    for (port, says) in
        [(listen.peer, "peer port"), (listen.http, "instead of gRPC"), (listen.admin, "instead of gRPC")]
    {
        for line in [&publish[..], &["status"], &["get", "shop/live"], &["pin", "list", "shop/live"]] {
            // A command that retried would outlast the test.
            let options = ["--endpoints", &port.to_string(), "--deadline", "60m"];
            cluster.meridian(&[line, &options].concat()).fails(7, &[says, "nothing was changed"]);
        }
        meridian(&["health", "--endpoints", &port.to_string()]).fails(1, &["a node's gRPC port"]);
    }
}

#[test]
fn token_from_a_file_works_with_its_line_end() {
    let cluster = shared();
    let token = &cluster.operator_token;
    for saved in [format!("{token}\n"), format!("\u{feff}{token}\r\n")] {
        cluster.meridian(&["whoami", "--token", &saved]).ok();
    }
    cluster.meridian(&["whoami", "--token", &format!("{token}\n{token}")]).fails(2, &["line end"]);
}
