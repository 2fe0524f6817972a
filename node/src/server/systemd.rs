//! Tells systemd how this node is: that it has started, that it lives, that it stops, and in words why it may not serve.
//!
//! *Started* means that it has read its disk and answers, not that it is ready: a node may wait for hours until the others
//! are there to form a cluster, or until they let it in, and a limit for its start would end it meanwhile. What it waits for
//! is in the status text, which says what `/readyz` says.
//!
//! *Lives* is said after a task has gone through both runtimes, that of the readers and that of Raft. If either hangs,
//! nothing is said, and systemd ends the process and starts another. A disk that hangs is no reason: readers are served
//! from memory.
//!
//! Nothing is sent where there is no `NOTIFY_SOCKET`.

use std::convert::Infallible;
use std::time::Duration;

use sd_notify::NotifyState;
use tokio_util::sync::CancellationToken;

use crate::lifecycle::health::Health;

/// How old the status text may be. Signs of life come as often, or more often if systemd has little patience.
const INTERVAL: Duration = Duration::from_secs(1);

/// Whether it wants to be told.
pub fn listens() -> bool {
    std::env::var_os("NOTIFY_SOCKET").is_some()
}

/// Says that the node has started, and from then on how it is, until cancelled. `pulse` comes back while all that matters beside
/// this runtime is alive.
pub async fn keep_told(
    health: Health,
    pulse: impl AsyncFn(),
    stopping: CancellationToken,
) -> Result<(), Infallible> {
    tell(&[NotifyState::Ready]);
    let patience = sd_notify::watchdog_enabled().unwrap_or(INTERVAL * 2);
    let mut ticks = tokio::time::interval((patience / 2).clamp(Duration::from_millis(1), INTERVAL));
    let mut sign_of_life = async || {
        ticks.tick().await;
        pulse().await;
    };
    while stopping.run_until_cancelled(sign_of_life()).await.is_some() {
        let status =
            health.ready().map_or_else(|unfit| one_line(&unfit.to_string()), |()| "ready".to_owned());
        tell(&[NotifyState::Watchdog, NotifyState::Status(&status)]);
    }
    Ok(())
}

/// Says that the node is about to end.
pub fn stopping() {
    tell(&[NotifyState::Stopping]);
}

fn tell(states: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(states) {
        tracing::warn!(%error, "systemd cannot be told how this node is");
    }
}

/// Each line is a message of its own, and other nodes have a say in the text.
fn one_line(text: &str) -> String {
    text.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_others_say_is_no_message_to_systemd() {
        assert_eq!(one_line("waiting for node 2: gone\nMAINPID=1"), "waiting for node 2: gone MAINPID=1");
    }
}
