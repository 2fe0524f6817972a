//! Notifies systemd of startup, liveness, status and shutdown if `NOTIFY_SOCKET` is set.
//!
//! `READY` means that the node has loaded its state and responds. It does not wait for readiness, because
//! forming or joining a cluster can outlast any start timeout. The status text mirrors `/readyz`.
//!
//! The watchdog is fed only after a task has run on both the serving and the Raft runtime. A hanging disk
//! does not trigger it, because reads are served from memory.

use std::convert::Infallible;
use std::io;
use std::os::unix::net::UnixDatagram;
use std::time::Duration;

use meridian_serve::lifecycle::Health;
use sd_notify::NotifyState;
use tokio_util::sync::CancellationToken;

/// The status update interval. A short watchdog timeout shortens it.
const INTERVAL: Duration = Duration::from_secs(1);

pub fn is_enabled() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Reports startup, then status and liveness until cancelled. `pulse` resolves if the other runtime is alive.
pub async fn report_status(
    health: Health,
    pulse: impl AsyncFn(),
    stopping: CancellationToken,
) -> Result<(), Infallible> {
    let mut has_told_start = notify(&[NotifyState::Ready]);
    let timeout = sd_notify::watchdog_enabled().unwrap_or(INTERVAL * 2);
    let mut ticks = tokio::time::interval((timeout / 2).clamp(Duration::from_millis(1), INTERVAL));
    let mut sign_of_life = async || {
        ticks.tick().await;
        pulse().await;
    };
    while stopping.run_until_cancelled(sign_of_life()).await.is_some() {
        has_told_start = has_told_start || notify(&[NotifyState::Ready]);
        let status =
            health.ready().map_or_else(|unfit| one_line(&unfit.to_string()), |()| "ready".to_owned());
        notify(&[NotifyState::Watchdog, NotifyState::Status(&status)]);
    }
    Ok(())
}

pub fn stopping() {
    notify(&[NotifyState::Stopping]);
}

/// Returns whether the message was sent.
fn notify(states: &[NotifyState<'_>]) -> bool {
    send(states).inspect_err(|error| tracing::warn!(%error, "cannot notify systemd")).is_ok()
}

/// Unlike `sd_notify::notify`, this fails on a full socket. It would otherwise block a thread that serves readers.
fn send(states: &[NotifyState<'_>]) -> io::Result<()> {
    let Some(path) = std::env::var_os("NOTIFY_SOCKET") else { return Ok(()) };
    let socket = UnixDatagram::unbound()?;
    socket.set_nonblocking(true)?;
    let message = states.iter().fold(String::new(), |message, state| format!("{message}{state}\n"));
    socket.send_to(message.as_bytes(), path).map(drop)
}

/// Prevents injection, because each line is a message and the text can come from other nodes.
fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_text_cannot_inject_messages() {
        assert_eq!(one_line("waiting for node 2: gone\nMAINPID=1"), "waiting for node 2: gone MAINPID=1");
    }
}
