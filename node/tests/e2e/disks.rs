//! Nodes and edges on full, read-only, failing and slow disks.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use meridian_ctl::exit;
use meridian_testing::skip;
use rustix::fs::{CWD, Mode, mkfifoat};

use super::support::{
    LAPSE, ManualCluster, Node, OPERATOR_TOKEN, SOON, eventually, file, http_get_with, until,
};

/// Killed on drop.
pub(crate) struct Tool(Child);

impl Drop for Tool {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// A file system for one node. A shell holds it in a mount namespace, and the node reaches it through `/proc`.
pub(crate) struct SmallDisk {
    shell: Tool,
    root: PathBuf,
}

impl SmallDisk {
    pub(crate) fn of(node: &Node) -> Option<Self> {
        let mount = node.data_dir.with_extension("disk");
        fs::create_dir(&mount).unwrap();
        let mut shell = Command::new("unshare");
        shell.args(["-rm", "sh", "-e"]).env("DISK", &mount).stdin(Stdio::piped()).stdout(Stdio::piped());
        let shell = Tool(shell.spawn().ok()?);
        let mut disk = Self { root: format!("/proc/{}/root{}", shell.0.id(), mount.display()).into(), shell };
        disk.mount("-t tmpfs -o size=32m tmpfs")?;
        fs::create_dir(disk.root.join("data")).ok()?;
        std::os::unix::fs::symlink(disk.root.join("data"), &node.data_dir).unwrap();
        Some(disk)
    }

    fn mount(&mut self, options: &str) -> Option<()> {
        writeln!(self.shell.0.stdin.as_mut()?, "mount {options} \"$DISK\"; echo").ok()?;
        BufReader::new(self.shell.0.stdout.as_mut()?).lines().next().map(drop)
    }

    fn fill(&self) {
        let full = io::copy(&mut io::repeat(1), &mut File::create(self.root.join("ballast")).unwrap());
        assert_eq!(full.unwrap_err().kind(), io::ErrorKind::StorageFull);
    }

    fn free(&self) {
        fs::remove_file(self.root.join("ballast")).unwrap();
    }
}

/// Injects a fault into the syncs of the log that is open now.
pub(crate) fn inject(node: &Node, fault: &str) -> Option<Tool> {
    let mut threads = fs::read_dir(format!("/proc/{}/task", node.pid())).ok()?.flatten();
    let is_writer = |name: String| name.starts_with("chunked_wal");
    let writer = threads.find(|thread| fs::read_to_string(thread.path().join("comm")).is_ok_and(is_writer));
    let fault = format!("inject=fdatasync:{fault}");
    attach(&["-o", "/dev/null", "-e", &fault, "-p", writer.unwrap().file_name().to_str()?])
}

/// Delays each sync of a directory and each read of the log, in all threads. Snapshots use the same calls.
pub(crate) fn delay_directories_and_reads(node: &Node, delay: &str) -> Option<Tool> {
    let fault = format!("inject=fsync,pread64:delay_enter={delay}");
    let trace = node.data_dir.with_extension("trace");
    let pid = node.pid().to_string();
    attach(&["-f", "-y", "-o", trace.to_str()?, "-e", "trace=fsync,pread64", "-e", &fault, "-p", &pid])
}

/// Counts the delayed calls whose line in the trace has both texts.
pub(crate) fn count_delayed(node: &Node, call: &str, file: &str) -> usize {
    let trace = fs::read_to_string(node.data_dir.with_extension("trace")).unwrap();
    trace.lines().filter(|line| line.contains(call) && line.contains(file)).count()
}

fn attach(arguments: &[&str]) -> Option<Tool> {
    let mut strace = Tool(Command::new("strace").args(arguments).stderr(Stdio::piped()).spawn().ok()?);
    let mut lines = BufReader::new(strace.0.stderr.take()?).lines();
    let line = lines.next()?.ok()?;
    // strace names each new thread, and would stop at a full pipe.
    std::thread::spawn(move || lines.count());
    line.contains(" attached").then_some(strace)
}

fn first_release(node: &Node) -> String {
    let (path, token) =
        ("/v1/projects/shop/environments/live/versions/1", format!("authorization: Bearer {OPERATOR_TOKEN}"));
    http_get_with(&node.listen.http.to_string(), path, &[&token]).unwrap().1
}

/// The manual says to retry after the exit code `busy`.
fn publish_when_there_is_space(cluster: &ManualCluster, document: &str) {
    let publish = || Some(cluster.publish(document)).filter(|ran| ran.code != i32::from(exit::BUSY));
    eventually("the disks have room", SOON, publish).ok();
}

fn wait_read_only(node: &Node, expected: bool) {
    until("the metric follows the disk", || node.metric("meridian_read_only") == Some(expected.into()));
}

#[test]
fn full_disks_refuse_publishes_serve_reads_and_recover() {
    let cluster = ManualCluster::new(3).with_elections();
    let Some(disks) = cluster.nodes.iter().map(SmallDisk::of).collect::<Option<Vec<_>>>() else {
        return skip("cannot mount a file system in a user namespace");
    };
    let mut cluster = cluster.start();
    cluster.seed_release("1");
    cluster.nodes.iter().for_each(|node| node.wait_serves("1"));

    // A read-only leader gives way, and names its successor.
    let leader = cluster.leader();
    disks[leader].fill();
    wait_read_only(&cluster.nodes[leader], true);
    cluster.nodes[leader].meridian(&["project", "create", "other"]).ok();

    disks.iter().for_each(SmallDisk::fill);
    cluster.nodes.iter().for_each(|node| wait_read_only(node, true));
    cluster.publish("2").fails(exit::BUSY.into(), &["too few voters can write", "free space"]);
    assert!(cluster.meridian(&["status"]).ok().contains("PROBLEM: node 2 is read-only"));
    cluster.nodes[0].kill();
    cluster.nodes[0].start_ready();
    cluster.nodes.iter().for_each(|node| node.wait_serves("1"));

    disks.iter().for_each(SmallDisk::free);
    cluster.nodes.iter().for_each(|node| wait_read_only(node, false));
    publish_when_there_is_space(&cluster, "3");
    cluster.nodes.iter().for_each(|node| node.wait_serves("3"));
    cluster.wait_equal();
}

#[test]
fn history_leaves_the_reserve_to_a_stop_and_a_clean_up() {
    let cluster = ManualCluster::new(3);
    let Some(disks) = cluster.nodes.iter().map(SmallDisk::of).collect::<Option<Vec<_>>>() else {
        return skip("cannot mount a file system in a user namespace");
    };
    let cluster = cluster.start();
    let run = |line: &str| cluster.meridian(&line.split(' ').collect::<Vec<_>>());
    cluster.seed_release("1");
    run("project create pay").ok();
    run("env create pay/live").ok();
    let flags = file(r#"{"checkout":true}"#);
    run(&format!("publish pay/live {} --format json", flags.path().display())).ok();
    let team = run("operator create team --role publisher --project pay").ok();
    // More flags than the facts of a write list.
    let poll = |state: &str, owner: &str| {
        let flag = serde_json::json!({"state": state, "variants": {"on": true}, "defaultVariant": "on"});
        let flags =
            (0..70).map(|number| (format!("f{number}"), flag.clone())).collect::<serde_json::Map<_, _>>();
        let source = file(serde_json::json!({"flags": flags, "metadata": {"owner": owner}}).to_string());
        run(&format!("mirror run pay/copy --from flagd --url {} --once", source.path().display()))
    };
    run("mirror add pay/copy --from flagd").ok();
    poll("ENABLED", "payments").ok();

    let noise = |length| {
        format!("\"{}\"", std::iter::repeat_with(fastrand::alphanumeric).take(length).collect::<String>())
    };
    let mut publishes = std::iter::repeat_with(|| cluster.publish(&noise(1_000_000))).take(40);
    let refused = publishes.find(|publish| publish.code != 0).expect("40 MB do not fit");
    refused.fails(exit::BUSY.into(), &["space only for emergency changes", "shop/live (", "--keep-releases"]);
    let large = file(noise(4_000_000));
    let refused =
        run(&format!("publish pay/live {} --format json --token {}", large.path().display(), team.trim()));
    assert!(!refused.fails(exit::BUSY.into(), &["this token does not read"]).contains("shop/live"));
    until("doctor names the history", || run("doctor").stdout.contains("env set shop/live --keep-releases"));
    let of_team = run(&format!("doctor --token {}", team.trim())).stdout;
    assert!(of_team.contains("disk") && !of_team.contains("shop/live"), "{of_team}");

    // Another program takes what growth has left.
    let ballast = |disk: &SmallDisk| {
        let free = rustix::fs::statvfs(&disk.root).map(|disk| disk.f_bavail * disk.f_frsize).unwrap();
        fs::write(disk.root.join("ballast"), vec![1; free as usize - (8 << 20)]).unwrap();
    };
    disks.iter().for_each(ballast);
    // A node that was about to write a snapshot reports that instead.
    until("status names the disks", || {
        let status = run("status").stdout;
        status.matches("space only for emergency changes").count()
            + status.matches("postpones its snapshot").count()
            == 3
    });
    // Each attempt has another document, because the leader may take one before it hears of the full disks.
    let mut documents = (10..).map(|number| number.to_string());
    until("a small publish is refused", || {
        cluster.publish(&documents.next().unwrap()).code == i32::from(exit::BUSY)
    });
    run("flag stop pay/live checkout --now --reason twice").ok();
    run("flag resume pay/live checkout").ok();
    poll("DISABLED", "growth");
    until("the mirror's switch-offs pass", || !run("get pay/copy").ok().contains("ENABLED"));
    run("rollback shop/live --to 1").ok();
    run("env set shop/live --keep-releases 2").ok();
    publish_when_there_is_space(&cluster, "3");
    assert!(cluster.nodes.iter().all(|node| node.metric("meridian_raft_restarts_total") == Some(0.0)));
}

#[test]
fn backup_waits_while_the_node_makes_progress() {
    let cluster = ManualCluster::seeded(1, "1");
    for _ in 0..10 {
        let noise = std::iter::repeat_with(fastrand::alphanumeric).take(500_000).collect::<String>();
        cluster.publish(&format!("\"{noise}\"")).ok();
    }
    let node = &cluster.nodes[0];
    let backup = |name, deadline| {
        cluster.meridian(&[
            "backup",
            node.data_dir.with_extension(name).to_str().unwrap(),
            "--deadline",
            deadline,
        ])
    };
    backup("first", "2m").ok();
    let delay_reads = |delay: &str| {
        let fault = format!("inject=pread64:delay_enter={delay}");
        attach(&["-f", "-o", "/dev/null", "-e", "trace=pread64", "-e", &fault, "-p", &node.pid().to_string()])
    };
    let revision = || node.metric("meridian_snapshot_index").unwrap();
    let outdate = || cluster.meridian(&["key", "create", "shop/live"]).ok();

    outdate();
    let Some(slow) = delay_reads("700ms") else { return skip("strace cannot attach") };
    let before = revision();
    backup("slow", LAPSE).ok();
    assert!(revision() > before);
    drop(slow);

    outdate();
    let _hung = delay_reads("1000s").unwrap();
    backup("hung", LAPSE).fails(1, &["no answer in time"]);
}

#[test]
fn node_and_edge_start_on_read_only_disks_and_recover() {
    let cluster = ManualCluster::new(1);
    let Some(disk) = SmallDisk::of(&cluster.nodes[0]) else {
        return skip("cannot mount a file system in a user namespace");
    };
    let mut cluster = cluster.start();
    cluster.seed_release("1");
    cluster.publish("2").ok();
    let token = cluster.meridian(&["operator", "create", "edge", "--role", "edge"]).ok();
    let mut edge = cluster.edge(0, &cluster.endpoints(), token.trim());
    let mut disks = [disk, SmallDisk::of(&edge).unwrap()];
    edge.start_ready();
    edge.kill();
    cluster.nodes[0].stop();

    disks.iter_mut().for_each(|disk| disk.mount("-o remount,bind,ro").unwrap());
    edge.start_ready();
    cluster.nodes[0].start_ready();
    cluster.nodes[0].wait_serves("2");
    assert_eq!(first_release(&cluster.nodes[0]), "1");
    cluster.publish("3").fails(exit::BUSY.into(), &["Read-only file system"]);

    disks[0].mount("-o remount,bind,rw").unwrap();
    wait_read_only(&cluster.nodes[0], false);
    cluster.publish("4").ok();
    wait_read_only(&edge, true);
    assert!(edge.is_ready());
}

#[test]
fn failed_sync_restarts_raft_and_loses_no_publish() {
    let cluster = ManualCluster::seeded(1, "1");
    let node = &cluster.nodes[0];
    let Some(_strace) = inject(node, "error=EIO") else { return skip("strace cannot attach") };
    until("Raft restarts", || {
        assert_eq!(node.meridian(&["get", "shop/live"]).ok(), "1");
        node.metric("meridian_raft_restarts_total") == Some(1.0)
    });
    cluster.publish("2").ok();
    assert_eq!(first_release(node), "1");
}

pub(crate) fn terms(nodes: &[Node]) -> Vec<f64> {
    nodes.iter().map(|node| node.metric("meridian_raft_term").unwrap()).collect()
}

#[test]
#[ignore = "takes minutes: `just slow-disks`"]
fn gigabyte_on_slow_disks_keeps_the_leader() {
    let default_timers = [
        ("MERIDIAN_RAFT__HEARTBEAT_INTERVAL_MS", "75"),
        ("MERIDIAN_RAFT__ELECTION_TIMEOUT_MIN_MS", "250"),
        ("MERIDIAN_RAFT__ELECTION_TIMEOUT_MAX_MS", "350"),
    ];
    publish_on_slow_disks(&ManualCluster::new(3).start_with(&default_timers), "2s", 64);
}

/// Publishes until each node has filled so many files of its log, of 16 MiB each.
fn publish_on_slow_disks(cluster: &ManualCluster, delay: &str, files: usize) {
    let nodes = &cluster.nodes;
    cluster.seed_release("1");
    nodes.iter().for_each(|node| node.wait_serves("1"));
    let delays = nodes.iter().map(|node| delay_directories_and_reads(node, delay));
    let Some(_delays) = delays.collect::<Option<Vec<_>>>() else {
        return skip("strace cannot attach");
    };
    let first_terms = terms(nodes);
    let mut random = fastrand::Rng::with_seed(1);
    // It compresses to 3 MB.
    let noise = std::iter::repeat_with(|| random.alphanumeric()).take(4_100_000).collect::<String>();
    let publishes = (files << 24) / 3_000_000 + 1;
    for number in 1..=publishes {
        cluster.publish_within(&format!(r#"[{number},"{noise}"]"#), "2m").ok();
        assert_eq!(terms(nodes), first_terms, "after publish {number}");
    }
    cluster.publish_within("2", "2m").ok();
    for node in nodes {
        node.wait_serves("2");
        let syncs = count_delayed(node, "fsync(", "/log>");
        let reads = count_delayed(node, "pread64(", ".wal>");
        println!(
            "node {}: {publishes} publishes, {syncs} slow syncs, {reads} slow reads of the log",
            node.id
        );
        assert!(syncs >= files, "the test does not reach the sync of the directory");
    }
    assert_eq!(terms(nodes), first_terms);
}

#[test]
fn edge_with_a_hung_disk_serves_changes_and_writes_them_later() {
    let mut cluster = ManualCluster::seeded(1, "1");
    let token = cluster.meridian(&["operator", "create", "edge", "--role", "edge"]).ok().trim().to_owned();
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok().trim().to_owned();
    let mut edge = cluster.edge(0, &cluster.endpoints(), &token);
    edge.start_ready();
    let served = |edge: &Node| {
        let path = "/v1/projects/shop/environments/live/config";
        http_get_with(&edge.listen.http.to_string(), path, &[&format!("authorization: Bearer {key}")])
            .unwrap()
            .1
    };
    let (fault, pid) = ("inject=fdatasync:delay_enter=1000s", edge.pid().to_string());
    let Some(strace) = attach(&["-f", "-o", "/dev/null", "-e", "trace=fdatasync", "-e", fault, "-p", &pid])
    else {
        return skip("strace cannot attach");
    };
    for document in ["2", "3", "4"] {
        cluster.publish(document).ok();
        until("the edge serves the change", || served(&edge) == document);
    }
    edge.wait_says("changes are served from memory");
    wait_read_only(&edge, true);

    drop(strace);
    wait_read_only(&edge, false);
    cluster.nodes[0].kill();
    edge.kill();
    edge.start_ready();
    assert_eq!(served(&edge), "4");
}

#[test]
fn agent_starts_although_its_disk_hangs() {
    let cluster = ManualCluster::seeded(1, "1");
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok().trim().to_owned();
    let mut agent = cluster.agent(0, &cluster.endpoints(), &key);
    // Opening a pipe without a writer blocks like a disk that hangs.
    let copy = agent.data_dir.join("relayed");
    fs::create_dir(&agent.data_dir).unwrap();
    mkfifoat(CWD, &copy, Mode::RWXU).unwrap();
    agent.start_ready();
    wait_read_only(&agent, true);

    drop(File::options().write(true).open(&copy).unwrap());
    wait_read_only(&agent, false);
    drop(cluster.nodes);
    agent.kill();
    agent.start_ready();
}
