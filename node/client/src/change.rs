//! Sends changes to the leader, and retries them where that is safe.

use std::sync::Arc;

use crate::Error;
use crate::attempts::Call;
use crate::call::{Answer, Ask, Caller, Question, answer, question};
use crate::peer::Peer;
use crate::pool::Rotation;
use crate::retry_policy::Verdict;

/// Leader hints followed without a pause. Two nodes may name each other while leadership moves.
const HINTS_IN_A_ROW: u32 = 2;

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
    pub(crate) async fn change<M, T>(
        &self,
        effect: Effect<'_>,
        message: M,
        send: impl Ask<M, T, Answer: Send> + Send + Sync + 'static,
    ) -> Result<T, Error>
    where
        M: Clone + Send + Sync + 'static,
        T: Send + 'static,
    {
        self.follow_leader(effect, question(message, send)).await.map(answer)
    }

    async fn follow_leader(&self, effect: Effect<'_>, question: Question) -> Result<Answer, Error> {
        let mut call = match effect {
            Effect::None | Effect::Change(_) => Call::new(self.deadline, self.attempt_timeout),
            Effect::State | Effect::Step => Call::new(self.deadline, self.deadline),
        };
        let mut rotation = Rotation::default();
        let mut hints_in_a_row = 0;
        let mut in_doubt = false;
        // Followers keep naming a dead leader until the election ends.
        let mut lost: Option<Arc<Peer>> = None;
        let mut next = self.pool.leader();
        loop {
            let peer = match next.take() {
                Some(peer) => peer,
                None => match rotation.next(&self.pool, call.deadline).await {
                    Ok(peer) => peer,
                    Err(nobody) => {
                        call.note_unresolved(nobody.unresolved);
                        let time_is_left = match nobody.limited {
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
            if let Some(pause) = self.pause(&peer)
                && !call.wait_out(pause).await
            {
                return Err(give_up(&call, effect, in_doubt));
            }
            let leader = match self.attempt(&peer, call.attempt_ends(), &question).await {
                Ok(answer) => {
                    self.pool.set_leader(Some(peer));
                    return Ok(answer);
                }
                Err(Verdict::Final(error)) if !in_doubt || effect.is_settled_by(&error) => {
                    return Err(error);
                }
                // The node did nothing, and may have capacity soon.
                Err(verdict @ Verdict::Final(Error::Busy { .. })) => {
                    call.note(&peer, verdict);
                    None
                }
                Err(verdict @ Verdict::Final(_)) => {
                    call.note(&peer, verdict);
                    return Err(give_up(&call, effect, in_doubt));
                }
                // Stay with a known leader, because no other node can make the change.
                Err(verdict @ Verdict::Limited { .. }) => {
                    call.note(&peer, verdict);
                    next = self.pool.leader();
                    continue;
                }
                // A follower has not failed: it still serves reads.
                Err(Verdict::Elsewhere { leader, why }) => {
                    call.note_text(&peer.label, why);
                    leader
                }
                Err(verdict) => {
                    in_doubt |= matches!(verdict, Verdict::Ambiguous { .. } | Verdict::Silent);
                    call.note(&peer, verdict);
                    if in_doubt && matches!(effect, Effect::Step)
                        || call.is_hopeless() && rotation.is_round_over()
                    {
                        return Err(give_up(&call, effect, in_doubt));
                    }
                    lost = Some(peer);
                    None
                }
            };
            let leader = leader.map(|endpoint| self.pool.at(endpoint));
            let leader = leader.filter(|leader| lost.as_ref().is_none_or(|lost| !Arc::ptr_eq(lost, leader)));
            self.pool.set_leader(None);
            let time_is_left = if leader.is_some() && hints_in_a_row < HINTS_IN_A_ROW {
                hints_in_a_row += 1;
                !call.is_over()
            } else {
                hints_in_a_row = 0;
                call.pause().await
            };
            if !time_is_left {
                return Err(give_up(&call, effect, in_doubt));
            }
            next = leader;
        }
    }
}

fn give_up(call: &Call, effect: Effect<'_>, in_doubt: bool) -> Error {
    let message = call.summary();
    match effect {
        Effect::Change(request_id) if in_doubt => {
            Error::Unknown { request_id: request_id.to_owned(), message }
        }
        Effect::State | Effect::Step if in_doubt => Error::MaybeDone { message },
        Effect::Change(_) | Effect::State | Effect::Step | Effect::None => call.undone(),
    }
}
