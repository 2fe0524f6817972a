//! Asks a node that may be lost for a sign of life, before a change goes to it.
//!
//! A lost node takes seconds to time out, and a change is not hedged. Two such nodes would use up a deadline of 5 s.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt as _};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::peer::Peer;
use crate::pool::Pool;
use crate::retry_policy::{AttemptError, root_cause};

/// Added to the round trip of the node's last connection.
const HEAD_START: Duration = Duration::from_millis(250);

/// A node that has answered within this time needs no probe. A client notices a loss only later than this.
const HEARD_WITHIN: Duration = Duration::from_millis(500);

/// Fails if the node is still silent after its head start while another node answers. The change was then not sent.
/// The probes go on in the background, so a node that is only far passes in a later round.
pub(crate) async fn before_others(
    pool: &Pool,
    peer: &Arc<Peer>,
    deadline: Instant,
) -> Result<(), AttemptError> {
    let start = |peer| tokio::spawn(timeout_at(deadline, probe(peer)));
    let other_answers = async {
        let round_trip = peer.timeouts().round_trip();
        sleep(HEAD_START + round_trip).await;
        let others = pool.peers().filter(|other| !Arc::ptr_eq(other, peer));
        others.map(start).collect::<FuturesUnordered<_>>().any(|it| ready(matches!(it, Ok(Ok(Ok(())))))).await
    };
    tokio::select! {
        biased;
        Ok(Ok(result)) = start(peer.clone()) => return result,
        true = other_answers => {}
        () = sleep_until(deadline) => {}
    }
    Err(AttemptError::Unreachable { why: "cannot connect in time".to_owned() })
}

async fn probe(peer: Arc<Peer>) -> Result<(), AttemptError> {
    let connection = peer.connect().await?;
    let recently = Instant::now().checked_sub(HEARD_WITHIN);
    if recently.is_some_and(|since| connection.opened_at >= since || peer.health().was_heard_since(since)) {
        return Ok(());
    }
    if let Err(error) = connection.channel.ask_health().await {
        let why = root_cause(&error);
        peer.broke(connection.number, &why);
        return Err(AttemptError::Unreachable { why });
    }
    peer.heard();
    Ok(())
}
