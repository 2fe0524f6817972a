//! Max-min fairness, on a simulated clock.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use meridian_ratelimit::limiter::Options;
use meridian_ratelimit::request::{Load, Purpose, Request, Sender};
use meridian_ratelimit::{Demand, LimitError, Limiter, Quota, RetryAfter, Turn};
use tokio::time::{Instant, advance};

type Chain = Limiter<u32, u32>;

const RATE: f64 = 100.0;

/// A process that asks at random times, whatever the answer is.
#[derive(Clone, Copy, Debug, Default)]
struct Client {
    /// Project, environment, key and address.
    path: [u32; 4],
    per_s: f64,
    kind: Kind,
    changes_address: bool,
    response_bytes: u64,
    begins_s: f64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Kind {
    #[default]
    Server,
    Public,
    Keyless,
}

#[derive(Clone, Copy, Debug, Default)]
struct Outcome {
    served: u32,
    refused: u32,
    refused_as_light: u32,
    longest_wait: Duration,
}

fn client(path: [u32; 4], per_s: f64) -> Client {
    Client { path, per_s, ..Client::default() }
}

fn quota() -> Option<Quota> {
    Quota::new(RATE, 2 * RATE as i64).ok()
}

fn chain(options: Options) -> Chain {
    Limiter::new(Options { keys: 1_024, ..options }, RetryAfter::default())
}

fn ask(chain: &Chain, client: &Client, purpose: Purpose, pressure: f64) -> Result<Turn, LimitError> {
    let [project, environment, key, address] = &client.path;
    let key = project << 16 | environment << 8 | key;
    let sender = match client.kind {
        Kind::Keyless => Sender::Keyless,
        kind => Sender::Key { project, environment, key, is_public: kind == Kind::Public },
    };
    let peer = IpAddr::V4(Ipv4Addr::from_bits(*address)).into();
    chain.admit(&Request { peer, sender, purpose, load: Load::Pressure(pressure) })
}

fn read(chain: &Chain, client: &Client) -> Result<Turn, LimitError> {
    ask(chain, client, Purpose::Read, 0.0)
}

async fn run(chain: &Chain, clients: &[Client], seconds: u64, seed: u64) -> Vec<Outcome> {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut pause = |client: &Client| Duration::from_secs_f64((0.5 + random.f64()) / client.per_s);
    let first = |(index, client): (usize, &Client)| {
        Reverse((Duration::from_secs_f64(client.begins_s) + pause(client), index))
    };
    let mut due: BinaryHeap<_> = clients.iter().enumerate().map(first).collect();
    let mut outcomes = vec![Outcome::default(); clients.len()];
    let began = Instant::now();
    let mut addresses = 1 << 24..;
    while let Some(Reverse((time, index))) = due.pop().filter(|Reverse((time, _))| time.as_secs() < seconds) {
        advance(time.saturating_sub(began.elapsed())).await;
        let mut client = clients[index];
        if client.changes_address {
            client.path[3] = addresses.next().unwrap();
        }
        let outcome = &mut outcomes[index];
        match read(chain, &client) {
            Ok(turn) => {
                chain.weigh(&turn, client.response_bytes);
                outcome.served += 1;
                outcome.longest_wait = outcome.longest_wait.max(turn.wait);
            }
            Err(refused) => {
                outcome.refused += 1;
                outcome.refused_as_light += u32::from(refused.demand == Demand::Light);
            }
        }
        due.push(Reverse((time + pause(&client), index)));
    }
    outcomes
}

/// The rate that is due to each client, by filling the demands of each level like water.
fn fair_rates(clients: &[Client], members: &[usize], level: usize, mut rate: f64, due: &mut [f64]) {
    if level == 4 {
        return members.iter().for_each(|member| due[*member] = rate);
    }
    let demand = |tenant: &[usize]| tenant.iter().map(|member| clients[*member].per_s).sum::<f64>();
    let mut tenants: Vec<_> =
        members.chunk_by(|a, b| clients[*a].path[level] == clients[*b].path[level]).collect();
    tenants.sort_by(|a, b| demand(a).total_cmp(&demand(b)));
    for (index, tenant) in tenants.iter().enumerate() {
        let share = demand(tenant).min(rate / (tenants.len() - index) as f64);
        fair_rates(clients, tenant, level + 1, share, due);
        rate -= share;
    }
}

#[tokio::test(start_paused = true)]
async fn each_client_gets_its_max_min_share() {
    const SECONDS: u64 = 40;
    for seed in 0..40 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut clients = vec![client([0, 0, 0, 99], 2.0 * RATE)];
        for address in 0..random.u32(2..8) {
            let path = [random.u32(0..2), random.u32(0..2), random.u32(0..2), address];
            clients.push(client(path, [0.5, 2.0, 8.0, 20.0, 60.0, 150.0][random.usize(..6)]));
        }
        clients.sort_by_key(|client| client.path);
        let mut due = vec![0.0; clients.len()];
        fair_rates(&clients, &(0..clients.len()).collect::<Vec<_>>(), 0, RATE, &mut due);

        let chain = chain(Options { total: quota(), ..Options::default() });
        // The burst and the allowances are used up first.
        run(&chain, &clients, 25, seed).await;
        let outcomes = run(&chain, &clients, SECONDS, seed).await;
        for (outcome, due) in outcomes.iter().zip(&due) {
            let rate = f64::from(outcome.served) / SECONDS as f64;
            assert!(
                (rate - due).abs() <= 0.04 * RATE,
                "seed {seed}: {rate} for {due}: {clients:?} {outcomes:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn light_client_is_never_refused_beside_floods() {
    let light = client([0, 0, 0, 0], 2.0);
    let flood = |path| Client { begins_s: 3.0, ..client(path, 10.0 * RATE) };
    let spread = |kind, path| Client { kind, changes_address: true, ..flood(path) };
    let of_total = Options { total: quota(), ..Options::default() };
    let of_project = Options { project: quota(), ..Options::default() };
    let of_key = Options { key: quota(), ..Options::default() };
    let of_address = Options { peer: quota(), ..Options::default() };
    let many: Vec<_> = (1..=50).map(|address| Client { per_s: 20.0, ..flood([0, 0, 0, address]) }).collect();
    let late = Client { begins_s: 10.0, ..flood([0, 1, 0, 2]) };
    for (name, options, floods) in [
        ("its key", &of_key, vec![flood([0, 0, 0, 1])]),
        ("fifty loops on its key", &of_key, many),
        ("its key, at the total", &of_total, vec![flood([0, 0, 0, 1])]),
        ("its address", &of_address, vec![flood([1, 0, 0, 0])]),
        ("its address, without a key", &of_address, vec![Client { kind: Kind::Keyless, ..flood([0; 4]) }]),
        ("another environment", &of_project, vec![flood([0, 1, 0, 1]), flood([0, 1, 1, 2])]),
        ("its key, and later another environment", &of_project, vec![flood([0, 0, 0, 1]), late]),
        ("many addresses", &of_project, vec![spread(Kind::Server, [0, 1, 0, 1])]),
        ("visitors", &of_project, vec![spread(Kind::Public, [0, 0, 1, 1])]),
        ("a revoked key", &of_total, vec![spread(Kind::Keyless, [0; 4])]),
    ] {
        let clients = [&[light][..], &floods].concat();
        let outcomes = run(&chain(options.clone()), &clients, 25, 1).await;
        assert!(outcomes[0].served >= 45 && outcomes[0].refused == 0, "{name}: {outcomes:?}");
        assert!(outcomes[1].refused > 0, "{name}: {outcomes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn loop_is_no_victim_and_hardly_delays_others() {
    let clients = [client([0; 4], 2.0), client([0, 0, 0, 1], 10.0 * RATE)];
    let outcomes = run(&chain(Options { key: quota(), ..Options::default() }), &clients, 30, 1).await;
    assert!(outcomes[0].longest_wait <= Duration::from_millis(50), "{outcomes:?}");
    assert_eq!(outcomes[1].refused_as_light, 0);
}

#[tokio::test(start_paused = true)]
async fn new_addresses_gain_a_key_nothing() {
    let spread = Client { changes_address: true, ..client([0, 0, 1, 0], 5.0 * RATE) };
    for kind in [Kind::Server, Kind::Public] {
        let clients = [client([0; 4], RATE), Client { kind, ..spread }];
        let chain = chain(Options { project: quota(), ..Options::default() });
        run(&chain, &clients, 30, 1).await;
        let outcomes = run(&chain, &clients, 30, 2).await;
        assert!(outcomes[0].served.abs_diff(outcomes[1].served) < 100, "{kind:?}: {outcomes:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn public_key_above_its_share_yields_first() {
    let chain = chain(Options { project: quota(), ..Options::default() });
    let browser = |address| Client { kind: Kind::Public, ..client([0, 0, 1, address], 0.0) };
    let waits: Vec<_> = (0..1_000).filter_map(|address| read(&chain, &browser(address)).ok()).collect();
    assert!((100..200).contains(&waits.len()), "{}", waits.len());
    assert!(waits.iter().all(|turn| turn.wait.is_zero()));
    assert!(read(&chain, &Client::default()).unwrap().wait.is_zero());
}

#[tokio::test(start_paused = true)]
async fn large_responses_weigh_more() {
    let large = Client { response_bytes: 3 << 16, ..client([0; 4], RATE) };
    let clients = [large, client([0, 0, 0, 1], 2.0 * RATE)];
    let outcomes = run(&chain(Options { key: quota(), ..Options::default() }), &clients, 100, 1).await;
    let ratio = f64::from(outcomes[1].served) / f64::from(outcomes[0].served);
    assert!((3.5..4.5).contains(&ratio), "{outcomes:?}");
}

#[tokio::test(start_paused = true)]
async fn fleet_waits_for_one_second_of_rate() {
    for options in [
        Options { key: quota(), ..Options::default() },
        Options { project: quota(), ..Options::default() },
        Options { total: quota(), ..Options::default() },
    ] {
        let chain = chain(options);
        let start = |address| read(&chain, &client([0, 0, 0, address], 0.0));
        let waits: Vec<_> = (0..3 * RATE as u32).map(|address| start(address).unwrap().wait).collect();
        assert_eq!(waits.last(), Some(&Duration::from_secs(1)));
        let refused = (1_000..2_000).find_map(|address| start(address).err()).unwrap();
        assert_eq!(refused.demand, Demand::Light);
    }
}

#[tokio::test(start_paused = true)]
async fn id_lists_borrow_once() {
    let chain = chain(Options { key: Quota::new(2.0, 2).ok(), ..Options::default() });
    let lists = || {
        (0..500).map(|_| ask(&chain, &Client::default(), Purpose::IdList, 0.0)).filter(Result::is_ok).count()
    };
    assert_eq!(lists(), 2 + 100);
    assert!(read(&chain, &Client::default()).is_err());
    advance(Duration::from_secs(1)).await;
    assert_eq!(lists(), 2);
}

#[tokio::test(start_paused = true)]
async fn loop_lengthens_only_its_own_retry_delay() {
    let chain = chain(Options { key: quota(), ..Options::default() });
    let delay = |address, requests| {
        let refusals = (0..requests).filter_map(|_| read(&chain, &client([0, 0, 0, address], 0.0)).err());
        refusals.last().unwrap().retry_after
    };
    assert!(delay(1, 10_000) > Duration::from_secs(30));
    assert!(delay(2, 110) < Duration::from_secs(2));
}

#[tokio::test(start_paused = true)]
async fn node_sheds_the_heaviest_first() {
    let chain = chain(Options::default());
    let heavy = client([0; 4], 0.0);
    let is_shed = |client: &Client, pressure| ask(&chain, client, Purpose::Read, pressure).is_err();
    assert!((0..1_000).all(|_| !is_shed(&heavy, 0.9)));
    assert!(is_shed(&heavy, 1.0));
    assert!(!is_shed(&client([0, 0, 0, 1], 0.0), 1.9));
    assert!(is_shed(&client([0, 0, 0, 2], 0.0), 2.1));
    assert!(!is_shed(&client([1, 0, 0, 3], 0.0), 2.5));
    assert!(is_shed(&client([2, 0, 0, 4], 0.0), 3.0));
}

#[tokio::test(start_paused = true)]
async fn flood_of_addresses_stays_bounded_and_hides_no_loop() {
    let chain = chain(Options { key: quota(), ..Options::default() });
    let heavy = client([1, 0, 0, 0], 0.0);
    while read(&chain, &heavy).is_ok() {}
    for address in 0..200_000 {
        _ = read(&chain, &client([0, 0, 0, address], 0.0));
        assert!(address % 1_000 != 0 || read(&chain, &heavy).is_err());
    }
    assert!(chain.tenants() <= 114_010, "{}", chain.tenants());
}
