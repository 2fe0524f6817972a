//! The `[slo]` table: service level objectives over 30 days.

use std::ops::RangeInclusive;
use std::time::Duration;

use figment::error::Actual;
use figment::value::Value;

use super::parse::{Parse, Raw};
use super::reader::{self, Table};
use super::schema::AllowedValues;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Slo {
    /// Reads succeed.
    Reads,
    /// Fetches are answered in time.
    Latency,
    /// Nodes are not stale.
    Freshness,
    /// Releases reach clients in time.
    Propagation,
    /// A region responds to probes from other regions.
    Reachability,
    /// Writes can be committed.
    Changes,
}

impl Slo {
    pub const ALL: [Self; 6] =
        [Self::Reads, Self::Latency, Self::Freshness, Self::Propagation, Self::Reachability, Self::Changes];

    /// The stable name in metric labels and JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Reads => "reads",
            Self::Latency => "latency",
            Self::Freshness => "freshness",
            Self::Propagation => "propagation",
            Self::Reachability => "reachability",
            Self::Changes => "changes",
        }
    }

    /// The key, and the default number of bad events per million.
    fn setting(self) -> (&'static str, u32) {
        match self {
            Self::Reads => ("reads_percent", 100),
            Self::Latency => ("latency_percent", 1_000),
            Self::Freshness => ("freshness_percent", 1_000),
            Self::Propagation => ("propagation_percent", 10_000),
            Self::Reachability => ("reachability_percent", 1_000),
            Self::Changes => ("changes_percent", 1_000),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Objectives {
    /// In the order of [`Slo::ALL`].
    allowed_per_million: [u32; Slo::ALL.len()],
    /// Until the response to a fetch begins.
    pub latency: Duration,
    /// From a publish to the clients of any region.
    pub propagation: Duration,
}

impl Default for Objectives {
    fn default() -> Self {
        reader::unset(Self::read)
    }
}

impl Objectives {
    /// The allowed bad events per million. Never 0.
    pub fn allowed_per_million(&self, slo: Slo) -> u32 {
        self.allowed_per_million[slo as usize]
    }
}

const LATENCY_MS: RangeInclusive<u64> = 1..=60_000;

/// In most clusters the network alone takes longer than the minimum.
const PROPAGATION_MS: RangeInclusive<u64> = 10..=3_600_000;

impl Objectives {
    pub(super) fn read(root: &mut Table<'_>) -> Self {
        let mut table = root.table("slo");
        Self {
            allowed_per_million: Slo::ALL.map(|slo| {
                let (key, default) = slo.setting();
                table.or(key, Percent(default)).0
            }),
            latency: table.ms("latency_ms", 100, LATENCY_MS),
            propagation: table.ms("propagation_ms", 1_000, PROPAGATION_MS),
        }
    }
}

/// Written as the percentage of good events. Stored as bad events per million, because that is exact.
struct Percent(u32);

impl Percent {
    /// Millionths per percent.
    const PARTS: f64 = 10_000.0;

    /// 99.999 % leaves 26 seconds in 30 days, which is already too short for an operator to react.
    const PERCENT: RangeInclusive<f64> = 50.0..=99.999;
}

impl Parse for Percent {
    fn takes() -> AllowedValues {
        let (least, most) = (*Self::PERCENT.start(), *Self::PERCENT.end());
        AllowedValues { from: Some(least.into()), to: Some(most.into()), ..AllowedValues::of("number") }
    }

    fn parse(raw: Raw<'_>) -> Result<Self, String> {
        let given = match raw.value {
            Value::String(_, text) if raw.is_text => text.parse().ok(),
            Value::Num(_, number) => match number.to_actual() {
                Actual::Float(number) => Some(number),
                Actual::Signed(number) => Some(number as f64),
                Actual::Unsigned(number) => Some(number as f64),
                _ => None,
            },
            _ => None,
        };
        let fits = given.filter(|percent: &f64| Self::PERCENT.contains(percent));
        let percent = fits.ok_or_else(|| "must be 50 to 99.999 percent, such as 99.9".to_owned())?;
        Ok(Self(((100.0 - percent) * Self::PARTS).round() as u32))
    }

    fn show(&self) -> serde_json::Value {
        let good = 1_000_000 - self.0;
        (f64::from(good) / Self::PARTS).into()
    }
}
