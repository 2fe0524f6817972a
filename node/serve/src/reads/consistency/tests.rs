#![allow(clippy::unwrap_used)]

use std::sync::atomic::{AtomicBool, Ordering};

use meridian_replication::{Proof, ProofSource, edge};
use tokio::time::sleep;

use super::*;

#[test]
fn consistency_headers_are_parsed_or_rejected() {
    let ms = Duration::from_millis;
    let none = Consistency::default();
    let check = |headers: &[(&HeaderName, &str)], expected: Result<Consistency, &str>| {
        let headers = headers.iter().map(|(name, value)| ((*name).clone(), value.parse().unwrap()));
        let read = Consistency::from_headers(&headers.collect::<HeaderMap>());
        match expected {
            Ok(consistency) => assert_eq!(read, Ok(consistency)),
            Err(header) => assert!(read.unwrap_err().to_string().starts_with(header)),
        }
    };
    check(&[], Ok(none));
    check(&[(&MAX_STALENESS_MS, "0")], Ok(Consistency { max_staleness: Some(ms(0)), ..none }));
    check(&[(&MAX_STALENESS_MS, " 250 ")], Ok(Consistency { max_staleness: Some(ms(250)), ..none }));
    check(&[(&AT_LEAST_VERSION, "7")], Ok(Consistency { at_least_version: 7, ..none }));
    check(&[(&LINEARIZABLE_READ, "true")], Ok(Consistency { linearizable: true, ..none }));
    check(&[(&LINEARIZABLE_READ, "false")], Ok(none));
    for (header, value) in [
        (&MAX_STALENESS_MS, "-1"),
        (&MAX_STALENESS_MS, "1s"),
        (&MAX_STALENESS_MS, ""),
        (&MAX_STALENESS_MS, "99999999999999999999"),
        (&AT_LEAST_VERSION, "v1"),
        (&AT_LEAST_VERSION, "1.0"),
        (&LINEARIZABLE_READ, "yes"),
        (&LINEARIZABLE_READ, ""),
    ] {
        check(&[(header, value)], Err(header.as_str()));
    }
}

#[test]
fn consistency_in_message_overrides_metadata() {
    let headers = HeaderMap::from_iter([(AT_LEAST_VERSION.clone(), "7".parse().unwrap())]);
    let message = config::Demand { max_staleness_ms: Some(5), ..Default::default() };
    let read = Consistency::from_message(Some(&message), &headers).unwrap();
    assert_eq!((read.at_least_version, read.max_staleness), (0, Some(Duration::from_millis(5))));
    assert_eq!(Consistency::from_message(None, &headers).unwrap().at_least_version, 7);
}

#[test]
fn stamp_is_degraded_when_stale_or_unconfirmed() {
    let after = Duration::from_secs(5);
    let check = |staleness_ms: Option<u64>, expected: Option<&str>| {
        let shown = degraded(staleness_ms.map(Duration::from_millis), after, 951_827_696_789);
        assert_eq!(shown.is_some(), expected.is_some(), "{staleness_ms:?}: {shown:?}");
        let shown = shown.unwrap_or_default();
        assert!(shown.contains(expected.unwrap_or_default()) && HeaderValue::from_str(&shown).is_ok());
    };
    check(Some(0), None);
    check(Some(5_000), None);
    check(Some(5_001), Some("for 5 s"));
    check(Some(86_400_000), Some("for 86400 s"));
    check(None, Some("since it started, and holds what there was at 2000-02-29 12:34:56 UTC: newer"));
}

#[tokio::test(start_paused = true)]
async fn proof_that_arrives_during_a_failed_barrier_counts() {
    // The upstream answers only the request of the first read, which does not cover the second.
    let is_silent = AtomicBool::new(false);
    let proofs: ProofSource = Box::new(move |_| {
        let delay = if is_silent.swap(true, Ordering::SeqCst) { Duration::MAX } else { CATCH_UP_TIMEOUT / 2 };
        Box::pin(async move {
            sleep(delay).await;
            Ok(Proof { revision: 0, staleness: Duration::ZERO, leader_clock_ms: 0 })
        })
    });
    let dir = tempfile::tempdir().unwrap();
    let name = "test".parse().unwrap();
    let (edge, _) = edge::open(dir.path(), &name, &name, proofs).await.unwrap();
    let replica = Arc::new(edge);
    let stamper = Stamper::new(replica.clone(), Freshness::default());
    let checker = ConsistencyChecker::new(replica, stamper, Metrics::register(&mut Registry::default()));
    let at = EnvironmentRef::parse("shop", "live").unwrap();
    let read = || checker.max_staleness(Duration::from_secs(600), &at);
    let (first, second) = tokio::join!(read(), read());
    first.unwrap();
    second.unwrap();
}
