//! The settings that keep the machine's speed out of a test's verdict.

use meridian_client::{Client, Keepalive, Options};
pub(crate) use meridian_testing::DEADLINE as SOON;

/// The `--deadline` of a command that must reach it, and must reach a node before.
pub(crate) const LAPSE: &str = "5s";

/// `.ci/flaky.py` does not pause a node with this variable. It would thaw a node that a test has frozen meanwhile.
pub(crate) const NO_PAUSES: (&str, &str) = ("FLAKY_NO_PAUSES", "1");

/// The variables with which a command waits for a node that stalls.
pub(crate) fn patience() -> [(&'static str, String); 2] {
    let seconds = SOON.as_secs();
    [("MERIDIAN_DEADLINE", format!("{seconds}s")), ("MERIDIAN_ATTEMPT_TIMEOUT", format!("{}s", seconds / 2))]
}

/// A client that waits for a node that stalls.
pub(crate) fn patient_client(endpoint: impl ToString, token: Option<&str>) -> Client {
    Client::new(patient_options(endpoint, token)).unwrap()
}

pub(crate) fn patient_options(endpoint: impl ToString, token: Option<&str>) -> Options {
    Options {
        token: token.map(Into::into),
        deadline: SOON,
        attempt_timeout: SOON / 2,
        keepalive: Keepalive { timeout: SOON / 2, ..Keepalive::default() },
        ..Options::new([endpoint.to_string().parse().unwrap()])
    }
}
