#![allow(clippy::unwrap_used)]

use std::net::Ipv4Addr;

use meridian_proto::relay::{KeyTraffic, RequestCounts};

use super::window::{MAX_ADDRESSES, MAX_KEYS};
use super::*;

fn environment(project: &str) -> EnvironmentRef {
    EnvironmentRef::parse(project, "live").unwrap()
}

fn client(environment: &EnvironmentRef, key: u64, address: u32) -> Client<'_> {
    let from = Some(SocketAddr::from((Ipv4Addr::from_bits(address), 1)));
    Client { environment, key: KeyId(key.to_le_bytes()), from }
}

fn refusal(demand: Demand) -> LimitError {
    LimitError::new(Limit::Key, Duration::from_secs(1), None).of(demand)
}

fn counts(key: &KeyTraffic) -> RequestCounts {
    key.counts.clone().unwrap()
}

#[test]
fn loop_among_a_million_addresses_is_named_in_bounded_memory() {
    let traffic = Traffic::default();
    let shop = environment("shop");
    for address in 1..=1_000_000 {
        traffic.admitted(client(&shop, 1, address));
        if address % 100 == 0 {
            traffic.refused(client(&shop, 1, address), &refusal(Demand::Heavy));
            (0..10).for_each(|_| traffic.refused(client(&shop, 1, 0), &refusal(Demand::Heavy)));
        }
    }
    let [key] = &traffic.report(10).keys[..] else { panic!("one key has asked") };
    assert_eq!(counts(key).refused, 110_000);
    // Over ten standard deviations of the sample.
    assert!((900_000..1_100_000).contains(&counts(key).admitted), "{key:?}");
    let [source] = &key.addresses[..] else { panic!("{key:?}") };
    assert_eq!(source.address, "0.0.0.0");
    assert!(source.counts.as_ref().unwrap().refused > 99_000, "{source:?}");
    let windows = traffic.windows.lock();
    assert!(windows.current.keys.values().all(|key| key.addresses.capacity() <= MAX_ADDRESSES));
}

#[test]
fn quiet_key_is_exact_beside_a_project_with_many_keys() {
    let traffic = Traffic::default();
    let (shop, blog) = (environment("shop"), environment("blog"));
    for key in 0..5_000 {
        (0..3).for_each(|_| traffic.refused(client(&shop, key, 1), &refusal(Demand::Heavy)));
    }
    traffic.refused_stream(client(&blog, 5_001, 2), &refusal(Demand::Light));
    (0..30).for_each(|_| traffic.admitted(client(&blog, 5_001, 2)));
    traffic.refused(client(&blog, 5_002, 2), &refusal(Demand::Light));
    assert_eq!(traffic.windows.lock().current.keys.len(), MAX_KEYS / 2 + 2);

    let report = traffic.report(10);
    let of_blog: Vec<_> = report.keys.iter().filter(|key| key.environment == "blog/live").collect();
    assert_eq!((report.keys.len(), of_blog.len()), (10, 2));
    let expected =
        RequestCounts { admitted: 30, refused: 0, refused_streams: 1, refused_light: 1, limit: "key".into() };
    assert_eq!(counts(of_blog[0]), expected);
}

#[test]
fn counts_end_after_two_windows() {
    let traffic = Traffic::default();
    traffic.denied(Peer::Unknown);
    let refused = || traffic.report(10).keys.iter().map(|key| counts(key).refused).sum::<u32>();
    for expected in [1, 1, 0] {
        assert_eq!(refused(), expected);
        traffic.rotate();
    }
}

#[test]
fn log_pauses_until_a_light_client_is_refused() {
    let traffic = Traffic::default();
    let shop = environment("shop");
    let mut log = RefusalLog::default();
    let began = Instant::now();
    let mut logs = |second| log.consider(&traffic.report(10), began + Duration::from_secs(second));
    traffic.admitted(client(&shop, 1, 1));
    traffic.denied(Peer::Unknown);
    assert!(!logs(0));
    traffic.refused(client(&shop, 1, 1), &refusal(Demand::Heavy));
    assert_eq!([5, 10].map(&mut logs), [true, false]);
    traffic.refused(client(&shop, 1, 2), &refusal(Demand::Light));
    assert_eq!([15, 20, 314, 315].map(&mut logs), [true, false, false, true]);
}
