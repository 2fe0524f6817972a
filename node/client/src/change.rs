//! Sends changes to the leader, and retries them where that is safe.

use std::sync::Arc;
use std::time::Duration;

use crate::attempts::Call;
use crate::call::{AnyRequest, AnyResponse, Caller, SharedMessage, SharedRpc, any_request, downcast};
use crate::pool::Rotation;
use crate::retry_policy::AttemptError;
use crate::route::Route;
use crate::stubs::Stubs;
use crate::{Endpoint, Error, probe};

/// Attempts at a named node without a pause. Two nodes may name each other while leadership moves.
const MAX_CONSECUTIVE_HINTS: u32 = 2;

/// The side effect of a call, which decides whether a retry is safe.
#[derive(Clone, Copy)]
pub(crate) enum Effect<'a> {
    /// A dry run or a query.
    None,
    /// A change that the cluster deduplicates by this request id.
    Change(&'a str),
    /// An idempotent change without a request id. One attempt may use the whole deadline. A refused retry
    /// proves nothing, because the earlier attempt may still be running.
    State,
    /// A change that is not idempotent. It is never retried after an ambiguous attempt.
    Step,
}

impl Effect<'_> {
    /// Whether this error also settles an earlier, ambiguous attempt.
    fn is_settled_by(self, error: &Error) -> bool {
        match self {
            Self::None => true,
            Self::Change(_) => error.is_decision(),
            Self::State | Self::Step => false,
        }
    }
}

impl Caller {
    /// Follows leader hints until a response or the deadline. The message must carry the id in `effect`.
    pub(crate) async fn change<M: SharedMessage, T: Send + 'static>(
        &self,
        effect: Effect<'_>,
        message: M,
        send: impl SharedRpc<M, T>,
    ) -> Result<T, Error> {
        self.upload(effect, 0, message, send).await
    }

    /// Like [`Self::change`]. An attempt gets a further second for each megabyte to send and to check.
    pub(crate) async fn upload<M: SharedMessage, T: Send + 'static>(
        &self,
        effect: Effect<'_>,
        bytes: usize,
        message: M,
        send: impl SharedRpc<M, T>,
    ) -> Result<T, Error> {
        let extra = Duration::from_micros(bytes as u64);
        self.follow_leader(effect, self.deadline, extra, any_request(message, send)).await.map(downcast)
    }

    /// Each attempt gets `extra` time, for a large request.
    pub(crate) async fn follow_leader(
        &self,
        effect: Effect<'_>,
        deadline: Duration,
        extra: Duration,
        request: AnyRequest,
    ) -> Result<AnyResponse, Error> {
        let mut call = match effect {
            Effect::None | Effect::Change(_) => {
                Call::new(&self.pool, deadline, self.attempt_timeout.saturating_add(extra))
            }
            Effect::State | Effect::Step => Call::new(&self.pool, deadline, deadline),
        };
        let mut rotation = Rotation::default();
        let mut hints_in_a_row = 0;
        let mut in_doubt = false;
        let mut route = Route::new(self.forwarded_for.is_none());
        let mut next = None;
        loop {
            // Another call may have found the leader meanwhile.
            let peer = match next.take().or_else(|| self.pool.leader()) {
                Some(peer) => peer,
                None => match rotation.next(&self.pool, call.deadline).await {
                    Ok(peer) => peer,
                    Err(round) => {
                        call.note_unresolved(round.unresolved);
                        let time_is_left = match round.limited {
                            Some(pause) => call.wait_out(pause).await,
                            None => call.pause().await,
                        };
                        if time_is_left {
                            continue;
                        }
                        return Err(give_up(&call, effect, in_doubt));
                    }
                },
            };
            if let Some(pause) = peer.pause()
                && !call.wait_out(pause).await
            {
                return Err(give_up(&call, effect, in_doubt));
            }
            let mut time = call.attempt_time();
            let mut request = request.clone();
            if let Some(leader) = route.forward_to() {
                // The member has to connect to the leader first.
                time.timeout += self.attempt_timeout;
                request = forwarded(request, leader);
            }
            let attempt = async {
                if route.doubts(&self.pool, &peer) {
                    // Boxed, so that this rare case does not enlarge every call.
                    Box::pin(probe::before_others(&self.pool, &peer, time.deadline)).await?;
                }
                self.connect_and_attempt(&peer, time, &request).await
            };
            next = match attempt.await {
                Ok(response) => {
                    self.pool.set_leader(Some(peer));
                    return Ok(response);
                }
                Err(AttemptError::Final(error)) if !in_doubt || effect.is_settled_by(&error) => {
                    return Err(error);
                }
                // The node did nothing, and may have capacity soon.
                Err(failure @ AttemptError::Final(Error::Busy { .. })) => {
                    call.note(&peer, failure);
                    None
                }
                Err(failure @ AttemptError::Final(_)) => {
                    call.note(&peer, failure);
                    return Err(give_up(&call, effect, in_doubt));
                }
                // Stay with a known leader, because no other node can make the change.
                Err(failure @ AttemptError::Limited { .. }) => {
                    call.note(&peer, failure);
                    continue;
                }
                // A follower has not failed: it still serves reads.
                Err(AttemptError::Elsewhere { leader, why }) => {
                    call.note_text(&peer.label, why);
                    route.after_refusal(&self.pool, peer.clone(), leader)
                }
                Err(failure) => {
                    in_doubt |= matches!(failure, AttemptError::Ambiguous { .. } | AttemptError::Silent);
                    call.note(&peer, failure);
                    if in_doubt && matches!(effect, Effect::Step)
                        || call.only_handshakes_failed() && rotation.is_round_over()
                    {
                        return Err(give_up(&call, effect, in_doubt));
                    }
                    route.after_failure(peer.clone())
                }
            };
            self.pool.forget_leader(&peer);
            let time_is_left = if next.is_some() && hints_in_a_row < MAX_CONSECUTIVE_HINTS {
                hints_in_a_row += 1;
                !call.is_over()
            } else {
                hints_in_a_row = 0;
                call.pause().await
            };
            if !time_is_left {
                return Err(give_up(&call, effect, in_doubt));
            }
        }
    }
}

/// The same request, which asks a member to forward it to this leader.
fn forwarded(request: AnyRequest, leader: &Endpoint) -> AnyRequest {
    let forward_to = leader.authority().parse().ok();
    let AnyRequest { send, is_lengthy } = request;
    let send = Arc::new(move |stubs, time| send(Stubs { forward_to: forward_to.clone(), ..stubs }, time));
    AnyRequest { send, is_lengthy }
}

fn give_up(call: &Call<'_>, effect: Effect<'_>, in_doubt: bool) -> Error {
    let message = call.summary();
    match effect {
        Effect::Change(request_id) if in_doubt => {
            Error::Unknown { request_id: request_id.to_owned(), message }
        }
        Effect::State | Effect::Step if in_doubt => Error::MaybeDone { message },
        Effect::Change(_) | Effect::State | Effect::Step | Effect::None => call.no_effect_error(),
    }
}
