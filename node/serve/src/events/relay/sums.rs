//! Adds up the reports of browsers, because Unleash takes only 6,000 reports a minute from one address.
//!
//! A sum is an ordinary report of one application. Unleash's bulk route shares that limit, and silently drops counts
//! that do not name the token's environment.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::json;
use serde_json::value::RawValue;

/// For each environment. It bounds memory and requests, because anyone with a public key can invent names.
const MAX_SUMS: usize = 64;

/// Unleash refuses a body over 100 KiB.
const MAX_SUM_BYTES: usize = 96 << 10;

/// Unleash refuses a whole report for one huge count, so one browser could spoil the counts of all others.
const MAX_COUNT: u64 = 999_999_999;

/// The JSON around a name, with the largest counts.
const FEATURE_BYTES: usize = r#""":{"yes":999999999,"no":999999999,"variants":{}},"#.len();
const VARIANT_BYTES: usize = r#""":999999999,"#.len();

/// The memory around an impact metric, so that tiny ones are not free.
const METRIC_BYTES: usize = 32;

/// What one application reports.
#[derive(Default)]
pub(crate) struct Usage {
    pub(crate) app_name: String,
    pub(crate) toggles: BTreeMap<String, Counts>,
    /// The application's own metrics, which Unleash adds up itself.
    pub(crate) impact_metrics: Vec<Box<RawValue>>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct Counts {
    pub(crate) yes: u64,
    pub(crate) no: u64,
    #[serde(deserialize_with = "empty_if_null")]
    pub(crate) variants: BTreeMap<String, u64>,
}

pub(super) struct Sum {
    usage: Usage,
    began_ms: u64,
    /// At least those of its JSON, without the fixed members.
    bytes: usize,
    pub(super) reports: u64,
}

/// Adds a report to the newest sum of its application, or begins another. False if it does not fit.
pub(super) fn add(sums: &mut Vec<Sum>, usage: &Usage) -> bool {
    let newest = sums.iter_mut().rfind(|sum| sum.usage.app_name == usage.app_name);
    if newest.is_some_and(|sum| sum.try_add(usage)) {
        return true;
    }
    let mut sum = Sum::new(&usage.app_name);
    let has_capacity = sums.len() < MAX_SUMS && sum.try_add(usage);
    sums.extend(has_capacity.then_some(sum));
    has_capacity
}

impl Sum {
    pub(super) fn into_report(self) -> Bytes {
        let Usage { app_name, toggles, impact_metrics } = self.usage;
        let app_name = json!(app_name);
        let bucket = json!({"start": self.began_ms, "stop": crate::now_ms(), "toggles": toggles});
        let impact_metrics = impact_metrics.iter().map(|metric| metric.get()).collect::<Vec<_>>().join(",");
        format!(r#"{{"appName":{app_name},"instanceId":"browser","bucket":{bucket},"impactMetrics":[{impact_metrics}]}}"#).into()
    }

    fn new(app_name: &str) -> Self {
        let usage = Usage { app_name: app_name.to_owned(), ..Usage::default() };
        Self { usage, began_ms: crate::now_ms(), bytes: escaped_bytes(app_name), reports: 0 }
    }

    /// False if the sum would be too large.
    fn try_add(&mut self, usage: &Usage) -> bool {
        let bytes = self.bytes + self.growth_bytes(usage);
        if bytes > MAX_SUM_BYTES {
            return false;
        }
        let raise = |sum: &mut u64, count: u64| *sum = sum.saturating_add(count).min(MAX_COUNT);
        for (feature, counts) in &usage.toggles {
            let sum = self.usage.toggles.entry(feature.clone()).or_default();
            raise(&mut sum.yes, counts.yes);
            raise(&mut sum.no, counts.no);
            for (variant, count) in &counts.variants {
                raise(sum.variants.entry(variant.clone()).or_default(), *count);
            }
        }
        self.usage.impact_metrics.extend_from_slice(&usage.impact_metrics);
        self.bytes = bytes;
        self.reports += 1;
        true
    }

    fn growth_bytes(&self, usage: &Usage) -> usize {
        let mut bytes = usage.impact_metrics.iter().map(|metric| METRIC_BYTES + metric.get().len()).sum();
        for (feature, counts) in &usage.toggles {
            let known = self.usage.toggles.get(feature);
            if known.is_none() {
                bytes += FEATURE_BYTES + escaped_bytes(feature);
            }
            let new =
                counts.variants.keys().filter(|name| known.is_none_or(|it| !it.variants.contains_key(*name)));
            bytes += new.map(|name| VARIANT_BYTES + escaped_bytes(name)).sum::<usize>();
        }
        bytes
    }
}

fn escaped_bytes(text: &str) -> usize {
    text.bytes().map(|byte| if matches!(byte, ..b' ' | b'"' | b'\\') { r"\u0000".len() } else { 1 }).sum()
}

fn empty_if_null<'de, D: Deserializer<'de>>(json: D) -> Result<BTreeMap<String, u64>, D::Error> {
    Option::deserialize(json).map(Option::unwrap_or_default)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(number: usize) -> Usage {
        let name = format!("{number}{}", "\0".repeat(50));
        let counts = Counts { yes: u64::MAX, no: u64::MAX, variants: [(name.clone(), u64::MAX)].into() };
        Usage { app_name: "page".to_owned(), toggles: [(name, counts)].into(), ..Usage::default() }
    }

    #[test]
    fn sums_of_invented_names_stay_few_and_small() {
        let mut sums = Vec::new();
        let added = (0..20_000).take_while(|number| add(&mut sums, &usage(*number))).count();
        assert!(added < 20_000 && sums.len() == MAX_SUMS);
        assert!(add(&mut sums, &usage(added - 1)), "a known name needs no room");
        assert!(sums.into_iter().all(|sum| sum.into_report().len() <= 100 << 10));
    }
}
