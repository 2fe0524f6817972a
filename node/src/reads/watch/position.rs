//! Where a client stands that goes by versions.

use meridian_model::Version;

/// What a client of a stream holds. It only ever rises (invariant I4).
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) held: Version,
    begun: bool,
}

/// What a stream does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// It sends what is served.
    Send,
    /// It begins, and there is nothing newer than what the client holds.
    UpToDate,
    /// It waits for something newer.
    Wait,
}

impl Position {
    /// At the beginning of a stream whose client holds this version; 0 for none.
    pub(crate) fn after(held: Version) -> Self {
        Self { held, begun: false }
    }

    /// What a stream does when this version is served.
    pub(crate) fn step(&mut self, served: Option<Version>) -> Step {
        let first = !std::mem::replace(&mut self.begun, true);
        match served {
            Some(version) if version > self.held => {
                self.held = version;
                Step::Send
            }
            _ if first => Step::UpToDate,
            _ => Step::Wait,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_begins_with_an_answer_and_never_goes_back() {
        use Step::{Send, UpToDate, Wait};
        let check = |since: Version, served: &[Option<Version>], expected: &[Step]| {
            let mut position = Position::after(since);
            let steps: Vec<Step> = served.iter().map(|version| position.step(*version)).collect();
            assert_eq!(steps, expected, "since {since}: {served:?}");
        };
        check(0, &[Some(1), Some(1), Some(2)], &[Send, Wait, Send]);
        check(0, &[None, None, Some(1)], &[UpToDate, Wait, Send]);
        check(3, &[Some(3), Some(7)], &[UpToDate, Send]);
        // A node that is behind, or a pointer that was moved back.
        check(5, &[Some(3), Some(4), Some(5), Some(6)], &[UpToDate, Wait, Wait, Send]);
        check(1, &[Some(3), Some(2), Some(4)], &[Send, Wait, Send]);
    }
}
