//! Clients after a restore, backups through pipes, and the owners and modes of files.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::{MetadataExt as _, chown, symlink};
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use meridian_testing::skip;
use rustix::fs::{CWD, Mode, mkfifoat};

use super::support::{
    ManualCluster, Node, OPERATOR_TOKEN, SOON, command, eventually, http_get_with, meridian, patience, until,
};

const CONFIG: &str = "/v1/projects/shop/environments/live/config";

/// Opens server-sent events as a client that holds `version`, and returns their lines.
fn events(node: &Node, bearer: &str, version: u64) -> impl Iterator<Item = String> + use<> {
    let mut stream = TcpStream::connect(node.listen.http).unwrap();
    stream.set_read_timeout(Some(SOON)).unwrap();
    write!(stream, "GET {CONFIG}/stream HTTP/1.1\r\nhost: a\r\n{bearer}\r\nlast-event-id: {version}\r\n\r\n")
        .unwrap();
    let (mut lines, began) = (BufReader::new(stream).lines().map(Result::unwrap), Instant::now());
    assert_eq!(lines.next().unwrap(), "HTTP/1.1 200 OK");
    lines.take_while(move |_| began.elapsed() < 2 * SOON)
}

fn assert_private(path: &Path) {
    // A running node renames files.
    let Ok(found) = fs::metadata(path) else { return };
    assert_eq!(found.mode() & 0o066, 0, "{}", path.display());
    fs::read_dir(path).into_iter().flatten().for_each(|entry| assert_private(&entry.unwrap().path()));
}

#[test]
fn waiver_after_each_restore_reaches_clients_of_lost_versions() {
    let mut cluster = ManualCluster::seeded(1, "1");
    cluster.publish("2").ok();
    let bearer = format!(
        "authorization: Bearer {}",
        cluster.meridian(&["key", "create", "shop/live", "--history"]).ok().trim()
    );
    let token = cluster.meridian(&["operator", "create", "edges", "--role", "edge"]).ok();
    let mut edge = cluster.edge(0, &cluster.endpoints(), token.trim());
    edge.start_ready();
    let get =
        |node: &Node, path: &str| http_get_with(&node.listen.http.to_string(), path, &[&bearer]).unwrap();
    let files = tempfile::tempdir().unwrap();
    let backup = files.path().join("backup").to_str().unwrap().to_owned();
    cluster.meridian(&["backup", &backup]).ok();
    (3..=90).for_each(|version| drop(cluster.publish(&version.to_string()).ok()));
    until("the edge has version 90", || get(&edge, CONFIG).1 == "90");
    let mut held = 90;
    let mut watch = cluster.spawn(&["watch", "shop/live", "--output", "json"]);
    assert_eq!(watch.json_line()["version"], held);

    for lost in ["90", "2"] {
        let of_edge = events(&edge, &bearer, held);
        let node = &mut cluster.nodes[0];
        node.kill();
        fs::remove_dir_all(&node.data_dir).unwrap();
        let said =
            meridian(&["restore", &backup, "--config", node.config.to_str().unwrap(), "--output", "json"]);
        let next = said.json()["continuation"]["next_version"].as_u64().unwrap() + 1;
        node.start_ready();
        let (node, poll) = (&cluster.nodes[0], format!("{CONFIG}?since={held}"));
        assert_eq!([node, &edge].map(|it| get(it, &poll).0), [204; 2]);
        let of_node = events(node, &bearer, held);
        until("no holder of the lost version counts as updated", || {
            let wait = "rollout wait shop/live --version 2 --until clients:100% --wait-for 1s";
            let late = cluster.meridian(&wait.split(' ').collect::<Vec<_>>());
            late.stderr.contains("not in time: 0 of")
                && ["that no member knows", "that its node does not know"]
                    .iter()
                    .all(|why| late.stdout.contains(why))
        });
        until("the edge follows the restored node", || {
            let headers = [&*bearer, "meridian-linearizable: true"];
            http_get_with(&edge.listen.http.to_string(), CONFIG, &headers).unwrap().0 == 200
        });
        assert_eq!(get(&edge, CONFIG).1, lost);
        let unpublished = "shop/live is locked since the cluster was restored";
        cluster.meridian(&["status", "--check"]).says(&["RESTORED: ", unpublished]);
        assert!(cluster.meridian(&["doctor"]).stdout.contains(unpublished));
        let missed = cluster.meridian(&["object", "get", "shop/live", "lost"]);
        assert!(missed.stderr.contains("may have lost flags and kill switches"), "{missed:#?}");

        let began = Instant::now();
        cluster.meridian(&["reconcile", "--waive", "--yes"]).says(&[&format!("unlocked at version {next}")]);
        assert!(!cluster.meridian(&["status"]).ok().contains(unpublished));
        for mut lines in [of_node, of_edge] {
            assert_eq!(lines.find(|line| line.starts_with("id:")), Some(format!("id: {next}")));
        }
        println!("from the start of the command to both streams: {:?}", began.elapsed());
        assert_eq!(watch.json_line()["version"], next);
        for source in [node, &edge] {
            assert_eq!(get(source, &poll), (200, "2".to_owned()));
        }
        // Caches keep a numbered version for a year, so a lost number must stay unused.
        let numbered = |version| get(node, &CONFIG.replace("config", &format!("versions/{version}"))).0;
        assert_eq!([2, 3, held, next].map(numbered), [200, 404, 404, 200]);
        held = next;
    }
    [Path::new(&backup), &edge.data_dir, &cluster.nodes[0].data_dir].into_iter().for_each(assert_private);
}

#[test]
fn backup_passes_through_pipe_and_replaces_only_regular_files() {
    let (source, mut empty) = (ManualCluster::seeded(1, "1"), ManualCluster::new(1));
    let files = tempfile::tempdir().unwrap();
    let variables = [("MERIDIAN_ENDPOINTS", &*source.endpoints()), ("MERIDIAN_TOKEN", OPERATOR_TOKEN)];
    let restore = [
        "restore",
        "-",
        "--config",
        empty.nodes[0].config.to_str().unwrap(),
        "--min-version",
        "9000000000000",
    ];
    for line in [&["backup", "verify", "/dev/stdin"][..], &restore] {
        let mut backup = command();
        backup
            .args(["backup", "-"])
            .envs(variables)
            .envs(patience())
            .current_dir(&files)
            .stderr(Stdio::null());
        let mut backup = backup.stdout(Stdio::piped()).spawn().unwrap();
        let read = command().args(line).stdin(backup.stdout.take().unwrap()).output().unwrap();
        assert!(backup.wait().unwrap().success() && read.status.success(), "{read:?}");
    }
    assert_eq!(fs::read_dir(&files).unwrap().count(), 0);
    empty.nodes[0].start_ready();
    empty.meridian(&["reconcile", "--waive", "--yes"]).says(&["version 9000000000001"]);
    empty.publish("2").ok();
    assert!(empty.meridian(&["rollback", "shop/live"]).ok().contains("as version 9000000000003"));

    let [pipe, link] = ["pipe", "link"].map(|name| files.path().join(name));
    mkfifoat(CWD, &pipe, Mode::RWXU).unwrap();
    symlink("nowhere", &link).unwrap();
    for path in [pipe, link] {
        source.meridian(&["backup", "--overwrite", path.to_str().unwrap()]).fails(1, &["not a regular file"]);
        assert!(!path.symlink_metadata().unwrap().is_file());
    }
}

#[test]
fn scheduled_backup_is_private_and_needs_no_temporary_directory() {
    let (cluster, backups) = (ManualCluster::new(1), tempfile::tempdir().unwrap());
    let mut config = fs::OpenOptions::new().append(true).open(&cluster.nodes[0].config).unwrap();
    writeln!(config, "[backup]\nurl = \"file://{}\"\ninterval_ms = 1000", backups.path().display()).unwrap();
    fs::create_dir(&cluster.nodes[0].data_dir).unwrap();
    let cluster = cluster.start_with(&[("TMPDIR", "/no/such/directory")]);
    let backup = eventually("the leader takes a backup", SOON, || {
        let mut paths = fs::read_dir(&backups).unwrap().map(|entry| entry.unwrap().path());
        paths.find(|path| path.extension().is_some_and(|ending| ending == "meridian"))
    });
    meridian(&["backup", "verify", backup.to_str().unwrap()]).ok();
    assert_private(&backup);
    assert_private(&cluster.nodes[0].data_dir);
}

#[test]
fn doctor_run_by_root_tries_restored_files_as_their_owner() {
    if !rustix::process::geteuid().is_root() {
        skip("only root can act as another user");
        return;
    }
    const SERVICE: Option<u32> = Some(65_534);
    let (source, empty) = (ManualCluster::seeded(1, "1"), ManualCluster::new(1));
    let home = tempfile::tempdir().unwrap();
    chown(&home, SERVICE, SERVICE).unwrap();
    let [backup, data_dir] = ["backup", "new/data"].map(|name| format!("{}/{name}", home.path().display()));
    source.meridian(&["backup", &backup]).ok();
    let config =
        ["--config", empty.nodes[0].config.to_str().unwrap(), "--set", &format!("data_dir={data_dir}")];
    let run = |line: &[&str]| meridian(&[line, &config].concat());
    run(&["restore", &backup]).ok();
    let healthy = run(&["doctor"]);
    assert!(healthy.stdout.contains("user 65534 can use data_dir"), "{healthy:#?}");
    chown(format!("{data_dir}/identity"), Some(0), Some(0)).unwrap();
    let broken = run(&["doctor"]);
    assert!(broken.code == 10 && broken.stdout.contains("identity: Permission denied"), "{broken:#?}");
}
