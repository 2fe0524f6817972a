//! The cost of a decision with 100,000 tracked keys. The target is 200 ns for each limit.
//!
//! Measures thread CPU time, because a decision never waits and other load must not count.
#![allow(clippy::unwrap_used)]

use std::hint::black_box;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use criterion::measurement::{Measurement, ValueFormatter, WallTime};
use criterion::{Criterion, criterion_group, criterion_main};
use meridian_ratelimit::limiter::Options;
use meridian_ratelimit::request::{Load, Purpose, Request, Sender};
use meridian_ratelimit::{Limiter, Peer, Quota, RetryAfter};

const LIVE: usize = 100_000;

type Chain = Limiter<u32, [u8; 32]>;

fn chain(options: Options) -> Chain {
    Limiter::new(options, RetryAfter::default())
}

fn quota(rate_per_s: f64, burst: i64) -> Option<Quota> {
    Some(Quota::new(rate_per_s, burst).unwrap())
}

fn peer(n: usize) -> Peer {
    IpAddr::V4(Ipv4Addr::from_bits(n as u32)).into()
}

fn key(n: usize) -> [u8; 32] {
    let mut hash = [0; 32];
    hash[..8].copy_from_slice(&(n as u64).to_le_bytes());
    hash
}

fn is_admitted(chain: &Chain, n: usize) -> bool {
    let project = &(n as u32 % 10_000);
    let sender = Sender::Key { project, environment: &0, key: key(n), is_public: false };
    chain.admit(&Request { peer: peer(n), sender, purpose: Purpose::Read, load: Load::Pressure(0.0) }).is_ok()
}

/// Live keys in an order that the processor cannot foresee, the same in each run.
fn shuffled() -> impl FnMut() -> usize {
    let mut rng = fastrand::Rng::with_seed(1);
    let order: Vec<usize> = (0..1 << 18).map(|_| rng.usize(..LIVE)).collect();
    let mut at = 0;
    move || {
        at = (at + 1) % order.len();
        order[at]
    }
}

struct ProcessorTime;

impl Measurement for ProcessorTime {
    type Intermediate = Duration;
    type Value = Duration;

    fn start(&self) -> Duration {
        let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        time.try_into().unwrap()
    }

    fn end(&self, start: Duration) -> Duration {
        self.start() - start
    }

    fn add(&self, a: &Duration, b: &Duration) -> Duration {
        *a + *b
    }

    fn zero(&self) -> Duration {
        Duration::ZERO
    }

    fn to_f64(&self, value: &Duration) -> f64 {
        value.as_nanos() as f64
    }

    fn formatter(&self) -> &dyn ValueFormatter {
        WallTime.formatter()
    }
}

fn decisions(criterion: &mut Criterion<ProcessorTime>) {
    let mut group = criterion.benchmark_group("decision");
    group.warm_up_time(Duration::from_secs(1)).measurement_time(Duration::from_secs(3));
    let mut next = shuffled();

    // No run uses up this burst. All keys stay in the table, because only new keys cause evictions.
    let ample = quota(10.0, 800_000);
    let admitting = chain(Options { peer: ample, project: ample, key: ample, ..Options::default() });
    for n in 0..LIVE {
        assert!(is_admitted(&admitting, n));
    }
    group.bench_function("three limits (address, project, key), admitted", |bencher| {
        bencher.iter(|| black_box(is_admitted(&admitting, next())));
    });

    group.bench_function("of each, reading the clock", |bencher| {
        bencher.iter(|| black_box(tokio::time::Instant::now()));
    });

    let scarce = chain(Options { peer: quota(0.001, 1), ..Options::default() });
    for n in 0..LIVE {
        assert!(is_admitted(&scarce, n));
    }
    group.bench_function("one limit, refused", |bencher| {
        bencher.iter(|| black_box(is_admitted(&scarce, next())));
    });

    let mut stranger = LIVE;
    group.bench_function("a stranger each time, no place left", |bencher| {
        bencher.iter(|| {
            stranger += 1;
            black_box(is_admitted(&scarce, stranger))
        });
    });
    group.finish();
}

criterion_group!(name = benches; config = Criterion::default().with_measurement(ProcessorTime); targets = decisions);
criterion_main!(benches);
