//! Watches are ordered and unique, in the terms of etcd's robustness tests: versions strictly rise, also
//! across reconnects. A watch may skip versions; `visibility` checks that it gets the newest.

use std::collections::HashMap;

use super::{Finding, environment_name, seconds};
use crate::recording::{Delivery, Recording};

pub(super) fn check(recording: &Recording) -> Finding {
    let mut deliveries: Vec<&Delivery> = recording.deliveries.iter().collect();
    // A stable sort keeps the recorded order within a microsecond.
    deliveries.sort_by_key(|delivery| delivery.at_us);
    let mut newest: HashMap<(u32, u32), u64> = HashMap::new();
    let mut violations = Vec::new();
    for Delivery { client, environment, version, at_us, .. } in deliveries {
        let newest = newest.entry((*client, *environment)).or_default();
        if version <= newest {
            let what = if version == newest { "again".to_owned() } else { format!("after {newest}") };
            violations.push(format!(
                "{}: watch {client} was given version {version} {what} at {}",
                environment_name(*environment),
                seconds(*at_us),
            ));
        }
        *newest = (*newest).max(*version);
    }
    Finding::new(
        "watches get each version once at most, and in order",
        recording.deliveries.len(),
        violations,
    )
}

#[cfg(test)]
mod tests {
    use super::super::cases::{Case, delivery};

    #[test]
    fn reordered_or_repeated_delivery_is_violation() {
        for (deliveries, broken) in [
            (vec![delivery(1, 1, 10), delivery(1, 2, 20), delivery(1, 9, 30)], 0),
            (vec![delivery(1, 2, 10), delivery(2, 1, 20), delivery(2, 2, 30)], 0),
            (vec![delivery(1, 1, 10), delivery(1, 1, 20)], 1),
            (vec![delivery(1, 1, 10), delivery(1, 3, 20), delivery(1, 2, 30), delivery(1, 3, 40)], 2),
        ] {
            Case { deliveries, ..Case::default() }.check(super::check, broken);
        }
    }
}
