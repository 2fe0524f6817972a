#![allow(clippy::unwrap_used)]

use super::*;

#[test]
fn consistency_headers_are_parsed_or_rejected() {
    let ms = Duration::from_millis;
    let none = Consistency::default();
    let check = |headers: &[(&HeaderName, &str)], expected: Result<Consistency, &str>| {
        let headers = headers.iter().map(|(name, value)| ((*name).clone(), value.parse().unwrap()));
        let read = Consistency::from_headers(&HeaderMap::from_iter(headers));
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
