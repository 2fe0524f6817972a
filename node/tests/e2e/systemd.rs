//! A node's systemd notifications, received on a mock socket.

use std::os::unix::net::UnixDatagram;

use rustix::process::Signal;

use crate::support::{ManualCluster, SOON, signal};

#[test]
fn systemd_is_notified_before_cluster_forms() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("notify");
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(SOON)).unwrap();
    let receive = || -> Vec<String> {
        let mut message = [0; 4096];
        let length = socket.recv(&mut message).expect("the node sends a notification");
        String::from_utf8_lossy(&message[..length]).lines().map(str::to_owned).collect()
    };
    let mut cluster = ManualCluster::new(3);
    // The watchdog interval is shorter than the status interval, so it sets the pace.
    cluster.nodes[0].start_with(&[("NOTIFY_SOCKET", path.to_str().unwrap()), ("WATCHDOG_USEC", "666000")]);
    assert_eq!(receive(), ["READY=1"]);
    assert!(!cluster.nodes[0].is_ready(), "two of the founders are missing");
    for _ in 0..3 {
        let said = receive();
        let [life, status] = said.as_slice() else { panic!("{said:?}") };
        assert_eq!(life, "WATCHDOG=1");
        assert!(status.starts_with("STATUS=no membership yet"), "{status}");
    }
    for node in &mut cluster.nodes[1..] {
        node.start();
    }
    while receive() != ["WATCHDOG=1", "STATUS=ready"] {}

    signal(cluster.nodes[0].pid(), Signal::TERM);
    while receive() != ["STOPPING=1"] {}
    assert!(cluster.nodes[0].wait_end(SOON).success());
}
