//! The validity period of a certificate.

use std::time::Duration;

use rustls::pki_types::{CertificateDer, UnixTime};
use x509_parser::parse_x509_certificate;
use x509_parser::time::ASN1Time;

/// Warnings begin two weeks before expiry, so that they outlast a holiday.
pub const SOON: Duration = Duration::from_secs(14 * 86_400);

/// An operator renews the certificates of all members by hand, and their end stops all changes.
pub(crate) const CERTIFICATE_SOON: Duration = Duration::from_secs(30 * 86_400);

/// A weekend and a working day. Automatic renewal would have happened by then.
const URGENT: Duration = Duration::from_secs(3 * 86_400);

/// How long before its expiry a credential with this life gets a warning. Tools renew a short-lived one
/// when a third of its life is left, so a quarter means that they have failed.
pub fn warning_time(life: Duration, at_most: Duration) -> Duration {
    at_most.min(life / 4)
}

/// How long before its expiry a certificate with this life needs an operator.
pub(crate) fn urgent_time(life: Duration) -> Duration {
    URGENT.min(life / 10)
}

/// Both ends are inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Validity {
    pub(super) from: UnixTime,
    pub(super) until: UnixTime,
}

impl Validity {
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Option<Self> {
        let (_, parsed) = parse_x509_certificate(certificate).ok()?;
        // `UnixTime` begins in 1970.
        let unix = |time: ASN1Time| {
            UnixTime::since_unix_epoch(Duration::from_secs(time.timestamp().try_into().unwrap_or(0)))
        };
        Some(Self { from: unix(parsed.validity().not_before), until: unix(parsed.validity().not_after) })
    }

    /// Describes a certificate that is expired or not yet valid.
    pub(super) fn problem(self, now: UnixTime) -> Option<String> {
        if now < self.from {
            let wait = about(self.from.as_secs() - now.as_secs());
            return Some(format!(
                "is valid only in {wait}: check the clock of this machine, or wait before it is rolled out"
            ));
        }
        (now > self.until).then(|| {
            let since = about(now.as_secs() - self.until.as_secs());
            format!("expired {since} ago, so that others refuse it: put a new one in its place")
        })
    }

    /// Clamps `now` to the period.
    pub(super) fn nearest(self, now: UnixTime) -> UnixTime {
        UnixTime::since_unix_epoch(Duration::from_secs(
            now.as_secs().max(self.from.as_secs()).min(self.until.as_secs()),
        ))
    }

    pub(super) fn ends_soon(self, now: UnixTime) -> bool {
        self.problem(now).is_none() && self.left(now) < warning_time(self.life(), CERTIFICATE_SOON)
    }

    pub(super) fn life(self) -> Duration {
        self.left(self.from)
    }

    pub(super) fn left(self, now: UnixTime) -> Duration {
        Duration::from_secs(self.until.as_secs().saturating_sub(now.as_secs()))
    }
}

/// Formats a duration in one rounded unit.
pub fn about(seconds: u64) -> String {
    match seconds {
        0..120 => format!("{seconds} seconds"),
        120..7_200 => format!("{} minutes", seconds / 60),
        7_200..172_800 => format!("{} hours", seconds / 3_600),
        _ => format!("{} days", seconds / 86_400),
    }
}
