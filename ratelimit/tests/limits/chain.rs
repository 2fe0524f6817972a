//! Properties of the chain of limits.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use meridian_ratelimit::limiter::{MAX_WAIT, Options};
use meridian_ratelimit::request::{Load, Purpose, Request, Sender};
use meridian_ratelimit::{Counts, Limit, LimitError, Limiter, Peer, Quota, RetryAfter, Turn};
use proptest::prelude::*;
use tokio::time::advance;

type Chain = Limiter<&'static str, u32>;

fn quota(rate_per_s: f64, burst: i64) -> Option<Quota> {
    Some(Quota::new(rate_per_s, burst).unwrap())
}

fn chain(options: Options) -> Chain {
    Limiter::new(options, RetryAfter::new(Duration::from_secs(60), || 0.5))
}

#[tokio::main(flavor = "current_thread", start_paused = true)]
async fn with_paused_clock(
    case: impl Future<Output = Result<(), TestCaseError>>,
) -> Result<(), TestCaseError> {
    case.await
}

fn peer(n: u32) -> Peer {
    IpAddr::V4(Ipv4Addr::from_bits(n)).into()
}

/// The wait of an admitted request.
fn ask(chain: &Chain, from: u32, project: &'static str, key: u32) -> Result<Duration, LimitError> {
    let sender = Sender::Key { project: &project, environment: &"live", key, is_public: false };
    let request = Request { peer: peer(from), sender, purpose: Purpose::Read, load: Load::Pressure(0.0) };
    chain.admit(&request).map(|turn| turn.wait)
}

fn ask_without_key(chain: &Chain, from: u32) -> Result<Turn, LimitError> {
    let (purpose, load) = (Purpose::Read, Load::Pressure(0.0));
    chain.admit(&Request { peer: peer(from), sender: Sender::Keyless, purpose, load })
}

fn served(chain: &Chain, times: usize, from: u32, project: &'static str, key: u32) -> usize {
    (0..times).map(|_| ask(chain, from, project, key)).filter(Result::is_ok).count()
}

fn counts(chain: &Chain, limit: Limit) -> Counts {
    chain.counts().into_iter().find(|(of, _)| *of == limit).unwrap().1
}

#[tokio::test(start_paused = true)]
async fn rejection_names_first_exhausted_limit() {
    let check = |options: Options, expected: Limit| {
        let chain = chain(options);
        assert_eq!(served(&chain, 3, 1, "shop", 1), 3);
        let refused = ask(&chain, 1, "shop", 1).unwrap_err();
        assert_eq!(refused.limit, expected);
        let says_quota = !matches!(expected, Limit::Total);
        assert_eq!(refused.quota, if says_quota { quota(1.0, 3) } else { None });
        assert!(
            refused.retry_after >= Duration::from_secs(1) && refused.retry_after <= Duration::from_secs(2)
        );
    };
    let three = quota(1.0, 3);
    check(Options { total: three, ..Options::default() }, Limit::Total);
    check(Options { peer: three, ..Options::default() }, Limit::Peer);
    check(Options { project: three, ..Options::default() }, Limit::Project);
    check(Options { key: three, ..Options::default() }, Limit::Key);
    check(
        Options { total: three, peer: three, project: three, key: three, ..Options::default() },
        Limit::Total,
    );
}

#[tokio::test(start_paused = true)]
async fn disabled_limits_admit_all_and_track_nothing() {
    let chain = chain(Options::default());
    assert!((0..10_000).all(|n| ask(&chain, n, "shop", n).is_ok()));
    assert!(chain.counts().iter().all(|(_, counts)| *counts == Counts::default()));
}

#[tokio::test(start_paused = true)]
async fn hot_key_does_not_drain_project_or_total() {
    let chain = chain(Options {
        total: quota(100.0, 100),
        project: quota(50.0, 50),
        key: quota(10.0, 10),
        ..Options::default()
    });
    for _ in 0..30 {
        assert_eq!(served(&chain, 1_000, 1, "shop", 1), 10, "the hot key");
        assert_eq!(served(&chain, 10, 2, "shop", 2), 10, "another key of its project");
        assert_eq!(served(&chain, 10, 3, "blog", 3), 10, "another project");
        advance(Duration::from_secs(1)).await;
    }
    let [total, key] = [Limit::Total, Limit::Key].map(|limit| counts(&chain, limit));
    assert_eq!((total.refused, total.given_back), (0, 30 * 990));
    assert_eq!((key.admitted, key.refused), (30 * 30, 30 * 990));
}

#[tokio::test(start_paused = true)]
async fn hot_key_does_not_drain_its_address() {
    let chain = chain(Options { peer: quota(1.0, 100), key: quota(1.0, 10), ..Options::default() });
    assert_eq!(served(&chain, 1_000, 1, "shop", 1), 10);
    assert_eq!(ask(&chain, 1, "shop", 2), Ok(Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn overrides_apply_at_once_to_their_target_only() {
    let chain = chain(Options { project: quota(1_000.0, 1_000), key: quota(1.0, 10), ..Options::default() });
    assert_eq!([1, 2].map(|key| served(&chain, 100, 1, "shop", key)), [10, 10]);
    chain.set_key_overrides(HashMap::from([(1, Quota::new(100.0, 50).unwrap())]));
    // Nine seconds of debt at the old rate are an empty bucket of the new one.
    advance(Duration::from_secs(1)).await;
    assert_eq!([1, 2].map(|key| served(&chain, 100, 1, "shop", key)), [0, 1]);
    advance(Duration::from_millis(500)).await;
    assert_eq!([1, 2].map(|key| served(&chain, 100, 1, "shop", key)), [50, 0]);

    chain.set_project_overrides(HashMap::from([("shop", Quota::new(1.0, 5).unwrap())]));
    advance(Duration::from_secs(10)).await;
    let refused = (0..100).find_map(|_| ask(&chain, 1, "shop", 1).err()).unwrap();
    assert_eq!((refused.limit, refused.quota), (Limit::Project, quota(1.0, 5)));
    assert_eq!(served(&chain, 100, 1, "blog", 2), 10);

    chain.set_project_overrides(HashMap::new());
    chain.set_key_overrides(HashMap::new());
    advance(Duration::from_secs(60)).await;
    assert_eq!(served(&chain, 100, 1, "shop", 1), 10);
}

#[tokio::test(start_paused = true)]
async fn flood_of_new_peers_stays_within_table() {
    let chain = chain(Options { peer: quota(0.01, 2), keys: 10_000, ..Options::default() });
    const STRANGERS: u32 = 100_000;
    let capacity = 10_048; // rounded up to fill all shards
    // A known peer spends its burst.
    assert_eq!((0..5).map(|_| ask_without_key(&chain, u32::MAX)).filter(Result::is_ok).count(), 2);
    for stranger in 0..STRANGERS {
        let _ = ask_without_key(&chain, stranger);
    }
    let flooded = counts(&chain, Limit::Peer);
    assert_eq!(flooded.keys, capacity);
    assert_eq!(flooded.overflowed, u64::from(STRANGERS) - (capacity as u64 - 1));
    assert_eq!(flooded.admitted, 2 + (capacity as u64 - 1) + 2, "those without a place shared one quota");
    assert!(ask_without_key(&chain, u32::MAX).is_err(), "a bucket in debt is not evicted");

    advance(Duration::from_secs(200)).await;
    assert!((2_000_000..2_005_000).filter(|n| ask_without_key(&chain, *n).is_ok()).count() > 4_900);
}

#[derive(Clone, Debug)]
enum Step {
    Ask { from: u32, project: usize, key: u32 },
    Pass { ms: u64 },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (0..4u32, 0..3usize, 0..6u32).prop_map(|(from, project, key)| Step::Ask { from, project, key }),
        1 => (0..300u64).prop_map(|ms| Step::Pass { ms }),
    ]
}

/// A quota that a second or two of requests can use up.
fn small() -> impl Strategy<Value = Quota> {
    (1.0..50.0f64, 1..20i64).prop_map(|(rate_per_s, burst)| Quota::new(rate_per_s, burst).unwrap())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// In every window, no key of any limit gets more than rate * time + burst.
    #[test]
    fn no_key_gets_more_than_its_rate_and_burst(
        quotas in (small(), small(), small(), small()),
        steps in prop::collection::vec(step(), 1..250),
    ) {
        const PROJECTS: [&str; 3] = ["shop", "blog", "docs"];
        let (total, per_peer, project, key) = quotas;
        let options = Options {
            total: Some(total), peer: Some(per_peer), project: Some(project), key: Some(key), keys: 1_024,
        };
        with_paused_clock(async {
            let chain = chain(options);
            let mut now_s = 0.0;
            let mut admitted: HashMap<(Limit, u32), Vec<f64>> = HashMap::new();
            for step in steps {
                let (from, name, sdk_key) = match step {
                    Step::Pass { ms } => {
                        advance(Duration::from_millis(ms)).await;
                        now_s += ms as f64 / 1e3;
                        continue;
                    }
                    Step::Ask { from, project, key } => (from, project, key),
                };
                let wait = match ask(&chain, from, PROJECTS[name], sdk_key) {
                    Ok(wait) => wait,
                    Err(refused) => {
                        prop_assert!(refused.retry_after <= MAX_WAIT + Duration::from_secs(3 + 60));
                        continue;
                    }
                };
                prop_assert!(wait <= MAX_WAIT);
                let served_s = now_s + wait.as_secs_f64();
                let of = [
                    (Limit::Total, 0, total),
                    (Limit::Peer, from, per_peer),
                    (Limit::Project, name as u32, project),
                    (Limit::Key, sdk_key, key),
                ];
                for (limit, of, quota) in of {
                    let times = admitted.entry((limit, of)).or_default();
                    times.push(now_s);
                    for (index, since) in times.iter().enumerate() {
                        let most = quota.rate_per_s() * (served_s - since) + f64::from(quota.burst());
                        prop_assert!((times.len() - index) as f64 <= most + 1e-6, "{limit:?} {of}: more than {quota}");
                    }
                }
            }
            Ok(())
        })?;
    }

    /// A flood on one key does not affect another.
    #[test]
    fn key_within_quota_is_never_rejected(floods in prop::collection::vec(0..200usize, 20..60)) {
        let (total, key) = (quota(1_000.0, 100), quota(20.0, 1));
        with_paused_clock(async {
            let chain = chain(Options { total, key, keys: 64, ..Options::default() });
            for flood in floods {
                served(&chain, flood, 1, "shop", 1);
                prop_assert_eq!(ask(&chain, 2, "shop", 2), Ok(Duration::ZERO));
                advance(Duration::from_millis(50)).await;
            }
            Ok(())
        })?;
    }
}
