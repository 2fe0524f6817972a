//! Processes whose output is not read go on delivering changes, and stop when they are asked to.

use std::fs;
use std::io::Write as _;
use std::os::fd::OwnedFd;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::process::{Child, Command, Stdio};

use rustix::process::Signal;

use crate::support::{
    ManualCluster, SOON, command, eventually, http_get_with, is_alive, patience, signal, until,
};

/// A process whose stdout and stderr are full from its start. Killed on drop.
struct Unread {
    child: Child,
    _reader: UnixStream,
}

impl Unread {
    fn start(command: &mut Command) -> Self {
        let (reader, mut writer) = UnixStream::pair().unwrap();
        writer.set_nonblocking(true).unwrap();
        while writer.write(b"\n").is_ok() {}
        writer.set_nonblocking(false).unwrap();
        let output = || OwnedFd::from(writer.try_clone().unwrap());
        let child = command.stdin(Stdio::null()).stdout(output()).stderr(output()).spawn().unwrap();
        Self { child, _reader: reader }
    }
}

impl Drop for Unread {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn agent_and_follow_deliver_changes_while_their_output_and_systemd_hang() {
    let cluster = ManualCluster::seeded(1, "1");
    let key = cluster.meridian(&["key", "create", "shop/live"]).ok().trim().to_owned();
    let directory = tempfile::tempdir().unwrap();
    let [cache, followed, notify] = ["cache", "followed", "notify"].map(|name| directory.path().join(name));
    let _systemd = UnixDatagram::bind(&notify).unwrap();
    let fills = || {
        let socket = UnixDatagram::unbound().unwrap();
        socket.set_nonblocking(true).unwrap();
        socket.send_to(b"", &notify).is_ok()
    };
    while fills() {}

    let listen = cluster.agent(0, "", "").listen;
    let variables = [("MERIDIAN_ENDPOINTS", cluster.endpoints()), ("MERIDIAN_TOKEN", key.clone())];
    let mut agent = command();
    agent.args(["agent", "--base-port", &listen.grpc.port().to_string(), "--cache-dir"]).arg(cache);
    let mut processes = [
        Unread::start(agent.envs(variables.clone()).env("NOTIFY_SOCKET", &notify)),
        Unread::start(
            command().args(["follow", "shop/live"]).arg(&followed).envs(variables).envs(patience()),
        ),
    ];
    // The waits do not watch these processes, because no thread reads their stderr.
    let assert_running =
        || assert!(processes.iter().all(|it| is_alive(it.child.id())), "a process has ended");
    for document in ["2", "3"] {
        cluster.publish(document).ok();
        until("the agent has the change", || {
            assert_running();
            let path = "/v1/projects/shop/environments/live/config";
            let served =
                http_get_with(&listen.http.to_string(), path, &[&format!("authorization: Bearer {key}")]);
            served == Some((200, document.to_owned()))
        });
        until("the file has the change", || {
            assert_running();
            fs::read_to_string(&followed).is_ok_and(|text| text == document)
        });
    }
    for Unread { child, .. } in &mut processes {
        signal(child.id(), Signal::TERM);
        assert!(eventually("the process ends", SOON, || child.try_wait().unwrap()).success());
    }
}
