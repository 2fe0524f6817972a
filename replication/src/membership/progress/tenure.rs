//! Decides from a leader's looks at itself whether it has stalled.
//!
//! Time is counted in looks, so that a pause of this process counts as one heartbeat.

use std::time::Duration;

use meridian_proto::raft::Stall;
use openraft::alias::InstantOf;

use crate::types::TypeConfig;

/// One late answer may be a pause.
const LATE_ANSWERS: u32 = 2;

/// A leader holds its lease if so many looks in a row find it. A slow leader has it for a single look at times.
const HELD_LOOKS: u32 = 3;

/// More than this explains late answers, because heartbeats queue behind it. A successor would meet the same.
const LARGE_BYTES: u64 = 64 << 10;

/// Entries get the time of their bytes at this rate, which is a link of 256 kbit/s for two followers.
const MIN_BYTES_PER_SECOND: u64 = 16_000;

/// What a leader finds once a heartbeat.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Look {
    pub(super) term: u64,
    pub(super) has_lease: bool,
    /// When it sent the newest message that a majority has answered.
    pub(super) answered_at: Option<InstantOf<TypeConfig>>,
    pub(super) last_index: u64,
    pub(super) committed_index: u64,
    pub(super) uncommitted_bytes: u64,
    pub(super) is_blocked: bool,
    pub(super) is_port_closed: bool,
}

/// What the looks of one term have shown.
#[derive(Debug, Default)]
pub(super) struct Tenure {
    look_interval: Duration,
    patience: Duration,
    last: Look,
    is_answered: bool,
    blocked_for: Duration,
    port_closed_for: Duration,
    awaited: Option<Awaited>,
    held_looks: u32,
    has_held_lease: bool,
    /// The time and the late answers since the leader last held its lease.
    lapsed_for: Duration,
    late_answers: u32,
}

/// The end of the log at an earlier look. Later entries do not lengthen its time.
#[derive(Debug)]
struct Awaited {
    index: u64,
    time_left: Duration,
}

impl Tenure {
    pub(super) fn new(look_interval: Duration, patience: Duration) -> Self {
        Self { look_interval, patience, ..Self::default() }
    }

    /// Takes `None` while the node does not lead.
    pub(super) fn note(&mut self, look: Option<Look>) {
        if look.is_none_or(|look| look.term != self.last.term) {
            *self = Self::new(self.look_interval, self.patience);
        }
        let Some(look) = look else { return };
        self.is_answered = look.answered_at != self.last.answered_at;
        self.blocked_for =
            if look.is_blocked { self.blocked_for + self.look_interval } else { Duration::ZERO };
        self.port_closed_for =
            if look.is_port_closed { self.port_closed_for + self.look_interval } else { Duration::ZERO };
        self.note_lease(look);
        self.note_commits(look);
        self.last = look;
    }

    fn note_lease(&mut self, look: Look) {
        self.held_looks = if look.has_lease { self.held_looks.saturating_add(1) } else { 0 };
        if self.held_looks >= HELD_LOOKS {
            self.has_held_lease = true;
            self.lapsed_for = Duration::ZERO;
            self.late_answers = 0;
        } else {
            self.lapsed_for += self.look_interval;
            let is_late = self.is_answered && !look.has_lease && look.uncommitted_bytes <= LARGE_BYTES;
            self.late_answers = self.late_answers.saturating_add(is_late.into());
        }
    }

    fn note_commits(&mut self, look: Look) {
        self.awaited.take_if(|awaited| awaited.index <= look.committed_index);
        if let Some(awaited) = &mut self.awaited {
            awaited.time_left = awaited.time_left.saturating_sub(self.look_interval);
        } else if look.last_index > look.committed_index {
            let time_left =
                self.patience + Duration::from_secs(look.uncommitted_bytes / MIN_BYTES_PER_SECOND);
            self.awaited = Some(Awaited { index: look.last_index, time_left });
        }
    }

    /// Whether a majority has answered since the look before. A leader that is cut off must not hand over, because its
    /// successor would raise the term in the minority.
    pub(super) fn is_answered(&self) -> bool {
        self.is_answered
    }

    /// A lease that was held and is lost needs no patience, because the leader refuses changes without it.
    pub(super) fn stall(&self) -> Option<Stall> {
        let has_lost_lease = self.has_held_lease && self.late_answers >= LATE_ANSWERS;
        self.lasting_stall().or(has_lost_lease.then_some(Stall::NoLease))
    }

    pub(super) fn lasting_stall(&self) -> Option<Stall> {
        if self.blocked_for >= self.patience {
            Some(Stall::Blocked)
        } else if self.port_closed_for >= self.patience {
            Some(Stall::PortClosed)
        } else if self.lapsed_for >= self.patience && self.late_answers >= LATE_ANSWERS {
            Some(Stall::NoLease)
        } else {
            self.awaited.as_ref().filter(|awaited| awaited.time_left.is_zero()).map(|_| Stall::NoCommit)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Each letter is a look, and the patience lasts for eight. A look finds the lease (`h`), a late answer (`l`), no answer
    /// (`.`), blocked links (`b`), a closed port (`p`), or one more entry and no commit (`w`). With `n` the node does not lead.
    fn stall_after(looks: &str, entry_bytes: u64) -> Option<Stall> {
        let mut tenure = Tenure::new(SECOND, 8 * SECOND);
        let mut look = Look { term: 1, answered_at: Some(openraft::Instant::now()), ..Look::default() };
        for letter in looks.chars() {
            look.has_lease = !matches!(letter, 'l' | '.');
            look.answered_at = look.answered_at.map(|at| at + SECOND * u32::from(letter != '.'));
            look.is_blocked = letter == 'b';
            look.is_port_closed = letter == 'p';
            match letter {
                'w' => look.last_index += 1,
                'h' => look.committed_index = look.last_index,
                _ => {}
            }
            look.uncommitted_bytes = (look.last_index - look.committed_index) * entry_bytes;
            tenure.note((letter != 'n').then_some(look));
        }
        tenure.stall()
    }

    #[test]
    fn only_a_lasting_or_repeated_fault_is_a_stall() {
        for (looks, expected) in [
            ("hhhll", Some(Stall::NoLease)),
            ("hhh.l..l", Some(Stall::NoLease)),
            ("hhhlh..l", Some(Stall::NoLease)),
            ("hhhlhhhl", None),
            ("hhhl..........", None),
            ("lllhhl", None),
            ("lllhhlhhllll", Some(Stall::NoLease)),
            ("bbbbbbbb", Some(Stall::Blocked)),
            ("bbbbbbbhbbbbbbb", None),
            ("bbbbbbbnb", None),
            ("pppppppp", Some(Stall::PortClosed)),
            ("ppppppphppppppp", None),
            ("wwwwwwwww", Some(Stall::NoCommit)),
            ("wwwwwwwwhwwwwwwww", None),
        ] {
            assert_eq!(stall_after(looks, 100), expected, "{looks}");
        }
    }

    #[test]
    fn large_entry_gets_the_time_of_its_bytes() {
        let bytes = 10 * MIN_BYTES_PER_SECOND;
        assert_eq!(stall_after("hhhwllll", bytes), None);
        assert_eq!(stall_after(&"w".repeat(18), bytes), None);
        assert_eq!(stall_after(&"w".repeat(19), bytes), Some(Stall::NoCommit));
    }
}
