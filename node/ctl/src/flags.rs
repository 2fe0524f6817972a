//! Flags that several commands share, and parsers for their values.

use std::convert::Infallible;
use std::time::Duration;

use chrono::DateTime;
use clap::Args;
use meridian_client::Secret;
use meridian_client::proto::bounds::{MAX_OVERLAP_MS, MAX_TEXT_BYTES};
use uuid::Uuid;

use crate::text::millis;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

const MAX_OVERLAP_DAYS: u64 = MAX_OVERLAP_MS / DAY_MS;

/// A credential that must live longer is created without an expiry.
const MAX_VALIDITY_DAYS: u64 = 3_650;

#[derive(Clone, Debug, Default, Args)]
pub struct Retry {
    /// Retry a change whose outcome is unknown: pass the reported id and the same arguments
    #[arg(long, value_name = "UUID")]
    pub request_id: Option<Uuid>,
}

impl Retry {
    /// The request id; empty for a new request.
    pub(crate) fn id(&self) -> String {
        or_empty(self.request_id)
    }
}

#[derive(Clone, Copy, Debug, Args)]
pub struct Validity {
    /// Lifetime, e.g. 90d, 10w [default: until revoked]
    #[arg(long, value_name = "TIME", value_parser = up_to_ten_years)]
    pub expires: Option<Duration>,
}

/// The lifetime of a rotation's new key or token. `never` is zero, as in the API.
pub(crate) fn rotated_lifetime(flag: clap::Arg) -> clap::Arg {
    let parse = |text: &str| if text == "never" { Ok(Duration::ZERO) } else { up_to_ten_years(text) };
    flag.help("Lifetime, e.g. 90d, 10w, or never [default: that of the old one]").value_parser(parse)
}

impl Validity {
    pub(crate) fn valid_for_ms(self) -> Option<u64> {
        self.expires.map(millis)
    }
}

/// Converts an optional flag to a protobuf string, where empty means unset.
pub(crate) fn or_empty(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// Unix milliseconds. A time without an offset is refused, because its zone would be a guess.
pub(crate) fn moment(text: &str) -> Result<u64, &'static str> {
    let parsed =
        DateTime::parse_from_rfc3339(text).or_else(|_| DateTime::parse_from_str(text, "%Y-%m-%dT%H:%M%#z"));
    let time_ms = parsed
        .ok()
        .and_then(|time| u64::try_from(time.timestamp_millis()).ok())
        .filter(|time_ms| *time_ms > 0);
    time_ms.ok_or("write a time with Z or an offset, such as 2027-03-01T09:00Z or 2027-03-01T09:00+01:00")
}

pub(crate) fn node_id() -> clap::builder::RangedU64ValueParser {
    clap::value_parser!(u64).range(1..)
}

#[allow(clippy::unnecessary_wraps)] // the shape of a value parser
pub(crate) fn secret(text: &str) -> Result<Secret, Infallible> {
    Ok(Secret::from(text).trimmed().into())
}

/// As [`secret`], but `-` reads stdin, where other users cannot see the secret.
pub fn secret_or_stdin(text: &str) -> Result<Secret, String> {
    let Ok(given) = secret(text);
    crate::input::secret(&given).map_err(|error| error.message)
}

/// Parses a duration from 1 ms to one hour, such as `10s` or `500ms`.
pub fn up_to_an_hour(text: &str) -> Result<Duration, String> {
    time(text, HOUR_MS)
        .ok_or_else(|| "write a number and ms, s or m, at most one hour: 10s, 500ms, 2m".to_owned())
}

pub(crate) fn up_to_five_minutes(text: &str) -> Result<Duration, String> {
    time(text, HOUR_MS / 12)
        .ok_or_else(|| "write a number and ms, s or m, at most five minutes: 30s, 2m".to_owned())
}

pub(crate) fn up_to_a_day(text: &str) -> Result<Duration, String> {
    time(text, DAY_MS)
        .ok_or_else(|| "write a number and ms, s, m or h, at most one day: 5s, 500ms, 2m, 1h".to_owned())
}

/// Parses a duration from one minute to ten years.
pub fn up_to_ten_years(text: &str) -> Result<Duration, String> {
    lifetime(text, MAX_VALIDITY_DAYS)
        .filter(|time| *time >= Duration::from_secs(60))
        .ok_or_else(|| "write a number and m, h, d or w, from 1m to ten years: 90d, 10w, 24h, 30m".to_owned())
}

pub(crate) fn overlap(text: &str) -> Result<Duration, String> {
    lifetime(text, MAX_OVERLAP_DAYS)
        .ok_or_else(|| "write a number and s, m, h, d or w, at most 90 days: 24h, 7d, 2w, 30m".to_owned())
}

/// Whole seconds, because ticks measure it. The bound matches the cluster's.
pub(crate) fn bake_time(text: &str) -> Result<Duration, String> {
    lifetime(text, 7)
        .filter(|time| time.subsec_millis() == 0)
        .ok_or_else(|| "write a number and s, m, h or d, from 1s to 7d: 10m".to_owned())
}

pub(crate) fn period(text: &str) -> Result<Duration, String> {
    lifetime(text, MAX_VALIDITY_DAYS).ok_or_else(|| "write a number and s, m, h or d: 30d".to_owned())
}

/// The bound exceeds the longest rollout.
pub(crate) fn wait_time(text: &str) -> Result<Duration, String> {
    time(text, 365 * DAY_MS)
        .ok_or_else(|| "write a number and s, m, h or d, at most a year: 40s, 2h".to_owned())
}

pub(crate) fn reason(text: &str) -> Result<String, String> {
    // A much longer reason would not fit into a header.
    match text.trim() {
        "" => Err("the reason is empty: say why, for the audit log".to_owned()),
        text if text.len() > MAX_TEXT_BYTES => {
            Err(format!("the reason is too long: write at most {MAX_TEXT_BYTES} bytes"))
        }
        text => Ok(text.to_owned()),
    }
}

/// A rate cannot be zero: revoke a key to stop it.
pub(crate) fn rate(text: &str) -> Result<f64, String> {
    text.parse()
        .ok()
        .filter(|rate| (0.001..=1_000_000.0).contains(rate))
        .ok_or_else(|| "write requests a second, 0.001 to 1000000".to_owned())
}

/// Requires a unit, so that a number of days is never read as seconds.
fn lifetime(text: &str, max_days: u64) -> Option<Duration> {
    let has_unit = text.ends_with(|c: char| c.is_ascii_alphabetic());
    if has_unit { time(text, max_days * DAY_MS) } else { None }
}

fn time(text: &str, max_ms: u64) -> Option<Duration> {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let factor_ms = match unit {
        "ms" => 1,
        "s" | "" => 1_000,
        "m" => 60_000,
        "h" => HOUR_MS,
        "d" => DAY_MS,
        "w" => 7 * DAY_MS,
        _ => return None,
    };
    let ms = number.parse::<u64>().ok()?.checked_mul(factor_ms)?;
    (1..=max_ms).contains(&ms).then(|| Duration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_parses_units() {
        for (text, ms) in [("10s", 10_000), ("7", 7_000), ("250ms", 250), ("2m", 120_000), ("1h", HOUR_MS)] {
            assert_eq!(up_to_an_hour(text), Ok(Duration::from_millis(ms)), "{text}");
            assert_eq!(up_to_a_day(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        assert_eq!(up_to_a_day("24h"), Ok(Duration::from_millis(DAY_MS)));
        for (text, days) in [("90d", 90), ("10w", 70), ("3650d", 3_650), ("24h", 1)] {
            assert_eq!(up_to_ten_years(text), Ok(Duration::from_millis(days * DAY_MS)), "{text}");
        }
        assert_eq!(overlap("12w"), Ok(Duration::from_millis(84 * DAY_MS)));
    }

    #[test]
    fn duration_out_of_range_is_refused() {
        for text in ["0", "0ms", "61m", "2h", "-1s", "1d", "s", "", "99999999999999999999m"] {
            assert!(up_to_an_hour(text).is_err(), "{text}");
        }
        assert!(up_to_a_day("25h").is_err());
        for text in ["59s", "3651d", "-1d", "1.5d", "90", "d", "", "99999999999999999999w"] {
            assert!(up_to_ten_years(text).is_err(), "{text}");
        }
        for text in ["0s", "91d", "13w", "24"] {
            assert!(overlap(text).is_err(), "{text}");
        }
    }
}
