#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, Ipv4Addr};

use meridian_model::KeyHash;
use meridian_ratelimit::Quota;
use meridian_ratelimit::request::Purpose;

use super::*;

#[test]
fn grpc_path_determines_class() {
    for (path, expected) in [
        ("/meridian.admin.v1.AdminService/Publish", Class::Operators),
        ("/grpc.health.v1.Health/Check", Class::Health),
        ("/meridian.relay.v1.RelayService/Follow", Class::Edge),
        ("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", Class::Health),
        ("/", Class::Fetch),
        ("", Class::Fetch),
        ("/meridian.admin.v1", Class::Fetch),
    ] {
        assert_eq!(Class::of_grpc(path), expected, "{path}");
    }
}

fn local(class: Class) -> Entry {
    Entry::new(Ipv4Addr::LOCALHOST.into(), class)
}

#[tokio::test(start_paused = true)]
async fn total_limit_exempts_operators_health_and_edges() {
    let limits =
        Limits { total: Quota::new(0.01, 2).ok(), peer: Quota::new(0.01, 6).ok(), ..Limits::default() };
    let admission = Admission::new(&limits);
    let enter = |class| admission.charge_keyless(&local(class)).result.map_err(|why| why.limit);
    for (class, expected) in [
        (Class::Fetch, Ok(())),
        (Class::Stream, Ok(())),
        (Class::Fetch, Err(Limit::Total)),
        (Class::Stream, Err(Limit::Total)),
        (Class::Operators, Ok(())),
        (Class::Health, Ok(())),
        (Class::Operators, Ok(())),
        (Class::Edge, Ok(())),
        (Class::Operators, Err(Limit::Peer)),
        (Class::Health, Err(Limit::Peer)),
    ] {
        assert_eq!(enter(class), expected, "{class:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn address_over_its_rate_delays_guesses_and_serves_tokens() {
    let admission = Admission::new(&Limits { peer: Quota::new(0.01, 1).ok(), ..Limits::default() });
    assert!(admission.finish(&local(Class::Operators), 0).result.is_ok());
    let guess = admission.finish(&local(Class::Operators), 0);
    assert!(guess.result.is_err() && guess.delay == Duration::from_secs(1), "{guess:?}");

    let entry = local(Class::Operators);
    let token = Sender::Token(KeyHash::of("token").id());
    assert!(admission.charge(&entry, token, Purpose::Other).result.is_ok());
    assert!(admission.finish(&entry, 0).result.is_ok());
}

#[test]
fn tracked_keys_stay_bounded_under_flood() {
    let limits = Limits { tracked_keys: 1_024, total: None, ..Limits::default() };
    let admission = Admission::new(&limits);
    let project: Name = "shop".parse().unwrap();
    for client in 0..100_000 {
        let entry = Entry::new(IpAddr::V4(Ipv4Addr::from_bits(client)), Class::Fetch);
        let mut hash = KeyHash([0; 32]);
        hash.0[..4].copy_from_slice(&client.to_be_bytes());
        let sender =
            Sender::Key { project: &project, environment: &project, key: hash.id(), is_public: false };
        _ = admission.charge(&entry, sender, Purpose::Read);
    }
    for (limit, counts) in admission.0.limits.counts() {
        assert!(counts.keys <= 1_024, "{limit:?}: {counts:?}");
    }
}

fn refused(shedder: &LoadShedder) -> [bool; 4] {
    [Class::Operators, Class::Health, Class::Stream, Class::Fetch]
        .map(|class| matches!(shedder.load(class), Load::Pressure(1.0..)))
}

#[test]
fn shedding_grows_with_lag_and_spares_operators() {
    let ms = Duration::from_millis;
    let shedder = LoadShedder::new(Some(ms(100)), Some(ms(250)));
    let check = |readings: usize, late_ms: u64, expected: [bool; 4]| {
        (0..readings).for_each(|_| shedder.record_lag(ms(late_ms)));
        assert_eq!(refused(&shedder), expected, "{late_ms} ms: {shedder:?}");
    };
    check(100, 90, [false, false, false, false]);
    check(100, 110, [false, false, false, true]);
    // Hysteresis between half the threshold and the threshold.
    check(100, 60, [false, false, false, true]);
    check(100, 300, [false, false, true, true]);
    check(100, 130, [false, false, true, true]);
    check(100, 110, [false, false, false, true]);
    check(100, 10, [false, false, false, false]);
    // One stall of a minute.
    check(1, 60_000, [false, false, false, false]);
    check(2, 60_000, [false, false, false, true]);
}

#[test]
fn shedding_when_off_refuses_nothing() {
    let shedder = LoadShedder::new(None, None);
    (0..100).for_each(|_| shedder.record_lag(Duration::from_secs(10)));
    assert_eq!(refused(&shedder), [false; 4]);
    assert!(shedder.late() > Duration::from_millis(400));
}
