//! The W3C trace context of a command: `00-<trace>-<caller>-<flags>`.

use uuid::Uuid;

/// Lengths of the four parts, all of them lower-case hex.
const PARTS: [usize; 4] = [2, 32, 16, 2];

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Trace(String);

impl Trace {
    /// Joins the given trace if it is valid, and starts a sampled one otherwise. The variable may hold
    /// anything.
    pub(crate) fn given_or_new(given: Option<String>) -> Self {
        given.filter(|given| is_traceparent(given)).map_or_else(Self::new, Self)
    }

    fn new() -> Self {
        let (trace, (caller, _)) = (Uuid::new_v4().simple(), Uuid::new_v4().as_u64_pair());
        Self(format!("00-{trace}-{caller:016x}-01"))
    }

    pub(crate) fn traceparent(&self) -> String {
        self.0.clone()
    }

    pub(crate) fn id(&self) -> &str {
        self.0.split('-').nth(1).unwrap_or_default()
    }
}

fn is_traceparent(text: &str) -> bool {
    let is_hex = |part: &str| part.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    let is_nothing = |part: &str| part.bytes().all(|byte| byte == b'0');
    let parts: Vec<&str> = text.split('-').take(PARTS.len() + 1).collect();
    parts.iter().map(|part| part.len()).eq(PARTS)
        && parts.iter().all(|part| is_hex(part))
        && !is_nothing(parts[1])
        && !is_nothing(parts[2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trace_joins_only_valid_parent() {
        const GIVEN: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";
        let trace = Trace::given_or_new(Some(GIVEN.to_owned()));
        assert_eq!((trace.traceparent().as_str(), trace.id()), (GIVEN, "4bf92f3577b34da6a3ce929d0e0e4736"));
        assert!(is_traceparent(&Trace::new().0));
        for wrong in [
            "",
            "yes",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7",
            "00-4BF92F3577B34DA6A3CE929D0E0E4736-00f067aa0ba902b7-01",
            "00-00000000000000000000000000000000-00f067aa0ba902b7-01",
            "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01-more",
        ] {
            let made = Trace::given_or_new(Some(wrong.to_owned()));
            assert!(is_traceparent(&made.0) && made.0.ends_with("-01"), "{wrong:?} became {made:?}");
        }
    }
}
