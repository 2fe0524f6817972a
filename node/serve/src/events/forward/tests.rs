//! The law: whatever one tenant sends, the events of the others arrive within 5 s, once, and with their user.
//!
//! The real reader, spool and forwarder run on a paused clock. Only the far end of each destination is imitated.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;

use fastrand::Rng;
use meridian_model::EnvironmentRef;
use meridian_proto::relay::PassEventsRequest;
use prost::Message as _;
use tokio::time::{Instant, sleep};

use super::search::{MAX_FRUITLESS_SPLITS, MAX_SPLITS};
use super::turns::MAX_TURNS;
use super::*;
use crate::events::batch::{BatchError, parts};
use crate::events::metrics::DropReason;
use crate::events::sink::Sink;
use crate::events::statsig::Statsig;
use crate::events::upstream::Upstream;
use crate::events::{Sender, gunzip, gzip};
use crate::render::coding::Coding;

const PROMISED_TIME: Duration = Duration::from_secs(5);
const SHARED_USER: &str = r#""user":{"userID":"ada"}"#;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Bug {
    OneQueue,
    OneTurn,
    NoSplit,
}

/// What the destination does with a request that has such an event. The last kind in a request decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Good,
    Refused,
    Fails,
    Hangs,
}

struct Event {
    project: String,
    sender: Sender,
    kind: Kind,
    sent_at: Instant,
    /// One for each time that the destination has accepted it.
    delays: Vec<Duration>,
}

#[derive(Default)]
struct FarEnd {
    /// The name of an event is its place here.
    events: Vec<Event>,
    latency: Duration,
    /// It fails each request whose number this divides, as a rate limit would.
    fails_each: Option<u32>,
    requests: u32,
    has_mixed_tenants: bool,
    has_lost_user: bool,
}

struct Imitated<D> {
    far_end: Arc<Mutex<FarEnd>>,
    bug: Option<Bug>,
    form: PhantomData<D>,
}

impl<D: Destination> Destination for Imitated<D> {
    const RECIPIENT: Recipient = D::RECIPIENT;
    const EXTENSION: &'static str = D::EXTENSION;
    const JOINED_BYTES: Option<usize> = D::JOINED_BYTES;
    const GATHERING: Duration = D::GATHERING;

    fn chunks(received: &Received<'_>) -> Vec<Chunk> {
        D::chunks(received)
    }

    fn open(content: Bytes, part: Option<Range<usize>>) -> io::Result<Bytes> {
        D::open(content, part)
    }

    fn name(&self) -> String {
        String::new()
    }

    async fn deliver(&self, chunk: Chunk) -> Delivery {
        let text = match D::RECIPIENT {
            Recipient::Sink => String::from_utf8(chunk.content.into()).unwrap(),
            Recipient::Vendor => gunzip(&chunk.content).unwrap(),
            Recipient::Upstream => gunzip(&PassEventsRequest::decode(chunk.content).unwrap().body).unwrap(),
        };
        let latency = self.far_end.lock().latency;
        sleep(latency).await;
        let kind = self.far_end.lock().take(&text);
        match kind {
            Kind::Good => Delivery::Accepted,
            Kind::Refused if self.bug == Some(Bug::NoSplit) => Delivery::Accepted,
            Kind::Refused => Delivery::Refused("400".to_owned()),
            Kind::Fails => Delivery::Failed("500".to_owned()),
            Kind::Hangs => {
                sleep(RESPONSE_TIMEOUT).await;
                Delivery::Failed("no answer".to_owned())
            }
        }
    }
}

impl FarEnd {
    fn take(&mut self, request: &str) -> Kind {
        self.requests += 1;
        if self.fails_each.is_some_and(|each| self.requests.is_multiple_of(each)) {
            return Kind::Fails;
        }
        let names = request.split('#').skip(1).step_by(2);
        let names: Vec<_> = names.map(|name| name.parse::<usize>().unwrap()).collect();
        let events = || names.iter().map(|name| &self.events[*name]);
        let tenants = events().map(|it| (&it.project, it.sender as u8)).collect::<BTreeSet<_>>().len();
        let kind = events().map(|event| event.kind).max().unwrap();
        self.has_mixed_tenants |= tenants > 1;
        self.has_lost_user |= !request.contains(SHARED_USER);
        if kind == Kind::Good {
            for name in names {
                let event = &mut self.events[name];
                event.delays.push(event.sent_at.elapsed());
            }
        }
        kind
    }
}

struct World {
    far_end: Arc<Mutex<FarEnd>>,
    outbox: Outbox,
    metrics: Metrics,
    _directory: tempfile::TempDir,
}

impl World {
    fn start<D: Destination>(far_end: FarEnd, bug: Option<Bug>) -> Self {
        Self::start_in::<D>(tempfile::tempdir().unwrap(), far_end, bug)
    }

    fn start_in<D: Destination>(directory: tempfile::TempDir, far_end: FarEnd, bug: Option<Bug>) -> Self {
        let far_end = Arc::new(Mutex::new(far_end));
        let metrics = Metrics::default();
        let spool = Spool::open(directory.path(), D::EXTENSION, 1 << 20, metrics.clone()).unwrap();
        let destination = Imitated::<D> { far_end: far_end.clone(), bug, form: PhantomData };
        let ending = CancellationToken::new();
        let mut outbox = Outbox::new(&destination, spool, ending.clone());
        let forwarder = Forwarder::new(destination, &outbox, metrics.clone());
        match bug {
            Some(Bug::OneQueue) => outbox.tenant = |_| Tenant::default(),
            Some(Bug::OneTurn) => _ = forwarder.turns.forget_permits(MAX_TURNS - 1),
            Some(Bug::NoSplit) | None => {}
        }
        tokio::spawn(async move { ending.run_until_cancelled(forwarder.run()).await });
        Self { far_end, outbox, metrics, _directory: directory }
    }

    /// Returns whether the batch is acknowledged.
    fn send(&self, project: &str, sender: Sender, kinds: &[Kind], metadata_bytes: usize) -> bool {
        let mut far_end = self.far_end.lock();
        let names = (far_end.events.len()..).take(kinds.len());
        let events =
            names.map(|name| format!(r##"{{"eventName":"#{name}#"}}"##)).collect::<Vec<_>>().join(",");
        let note = "x".repeat(metadata_bytes);
        let body = format!(r#"{{"events":[{events}],{SHARED_USER},"statsigMetadata":{{"note":"{note}"}}}}"#);
        let at = &EnvironmentRef::parse(project, "live").unwrap();
        let read =
            parts::for_each(body.as_bytes(), Coding::Identity, sender.max_unpacked_bytes(), |batch, json| {
                self.outbox.store(&Received { at, sender, instance: None, batch, json }).unwrap();
                Ok::<_, BatchError>(())
            });
        if read.is_ok() {
            far_end.events.extend(kinds.iter().map(|kind| Event::new(project, sender, *kind)));
        }
        read.is_ok()
    }

    /// How many events have arrived how often.
    fn arrivals(&self) -> BTreeMap<usize, usize> {
        let mut arrivals = BTreeMap::new();
        for event in &self.far_end.lock().events {
            *arrivals.entry(event.delays.len()).or_default() += 1;
        }
        arrivals
    }
}

impl Event {
    fn new(project: &str, sender: Sender, kind: Kind) -> Self {
        Self { project: project.to_owned(), sender, kind, sent_at: Instant::now(), delays: Vec::new() }
    }
}

fn with_bad_events(rng: &mut Rng, count: usize, bad: usize, kind: Kind) -> Vec<Kind> {
    let mut kinds = vec![Kind::Good; count];
    kinds[..bad].fill(kind);
    rng.shuffle(&mut kinds);
    kinds
}

/// The client-side SDKs of the projects `shop-…` do harm. `blog` sends a few events that the destination refuses.
async fn walk<D: Destination>(rng: &mut Rng, bug: Option<Bug>) -> Result<(), String> {
    let latency = Duration::from_millis(rng.u64(1..800));
    let world = World::start::<D>(FarEnd { latency, ..FarEnd::default() }, bug);
    let shops = rng.usize(1..8);
    let mut bad_batches = 0..2;
    for _ in 0..30 {
        let shop = format!("shop-{}", rng.usize(..shops));
        let visit = |kinds: &[Kind], bytes| _ = world.send(&shop, Sender::ClientSide, kinds, bytes);
        let count = rng.usize(2..30);
        let good = vec![Kind::Good; count];
        match rng.u32(..100) {
            0..2 => visit(&vec![Kind::Good; rng.usize(600..3_000)], 2_000),
            // More than the spool holds.
            2 => (0..300).for_each(|_| visit(&[Kind::Good], 0)),
            3..40 => {
                let kind = rng.choice([Kind::Refused, Kind::Refused, Kind::Fails, Kind::Hangs]).unwrap();
                let bad = rng.usize(1..=count);
                visit(&with_bad_events(rng, count, bad, kind), 0);
            }
            40..50 if bad_batches.next().is_some() => {
                assert!(world.send(
                    "blog",
                    Sender::Server,
                    &with_bad_events(rng, count, 1, Kind::Refused),
                    0
                ));
            }
            40..65 => assert!(world.send(&shop, Sender::Server, &good, 0)),
            // More tenants than turns.
            65..68 => {
                (0..20).for_each(|n| assert!(world.send(&format!("bank-{n}"), Sender::Server, &good, 0)))
            }
            _ => assert!(world.send("bank", Sender::ClientSide, &good, 500)),
        }
        sleep(Duration::from_millis(rng.u64(..600))).await;
    }
    sleep(Duration::from_secs(25)).await;

    let far_end = world.far_end.lock();
    for Event { project, sender, kind, delays, .. } in &far_end.events {
        let is_harmful = project.starts_with("shop") && *sender == Sender::ClientSide;
        let holds = match delays[..] {
            [] => is_harmful || *kind != Kind::Good,
            [delay] => is_harmful || project == "blog" || delay <= PROMISED_TIME,
            _ => false,
        };
        if !holds {
            return Err(format!("an event of {project} arrives at the {} after {delays:?}", D::RECIPIENT));
        }
    }
    assert!(bug.is_some() || !far_end.has_mixed_tenants, "a request has the events of two tenants");
    assert!(!far_end.has_lost_user);
    Ok(())
}

async fn generated(seeds: Range<u64>, bug: Option<Bug>) -> Result<(), String> {
    for seed in seeds {
        let rng = &mut Rng::with_seed(seed);
        let verdict = match seed % 4 {
            2 => walk::<Statsig>(rng, bug).await,
            3 => walk::<Upstream>(rng, bug).await,
            _ => walk::<Sink>(rng, bug).await,
        };
        verdict.map_err(|breach| format!("seed {seed}: {breach}"))?;
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn events_of_other_tenants_arrive_whatever_one_sends() {
    let number = |name, default: u64| std::env::var(name).map_or(default, |text| text.parse().unwrap());
    let first = number("CI_SEED", 0);
    generated(first..first + number("MERIDIAN_EVENT_SEEDS", 8), None).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn law_of_events_notices_planted_bugs() {
    for bug in [Bug::OneQueue, Bug::OneTurn, Bug::NoSplit] {
        assert!(generated(0..8, Some(bug)).await.is_err(), "{bug:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn search_loses_only_refused_events_and_repeats_none_after_failures() {
    for start in [World::start::<Sink>, World::start::<Statsig>, World::start::<Upstream>] {
        let world = start(FarEnd { fails_each: Some(3), ..FarEnd::default() }, None);
        world.send(
            "shop",
            Sender::Server,
            &with_bad_events(&mut Rng::with_seed(1), 200, 10, Kind::Refused),
            0,
        );
        sleep(Duration::from_secs(600)).await;
        assert_eq!(world.arrivals(), BTreeMap::from([(0, 10), (1, 190)]));
        assert_eq!(
            (world.metrics.dropped_for(DropReason::Refused), world.metrics.spooled_bytes.get()),
            (10, 0)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn search_that_reaches_its_bound_spares_the_batches_of_other_client_side_sdks() {
    let world = World::start::<Sink>(FarEnd::default(), None);
    for _ in 0..3 {
        world.send("shop", Sender::ClientSide, &[Kind::Refused; 200], 0);
        (0..10).for_each(|_| assert!(world.send("shop", Sender::ClientSide, &[Kind::Good], 0)));
    }
    sleep(Duration::from_secs(60)).await;
    assert_eq!(world.arrivals(), BTreeMap::from([(0, 600), (1, 30)]));
    assert_eq!(world.far_end.lock().requests, 1 + 2 * MAX_SPLITS);
}

#[tokio::test(start_paused = true)]
async fn sink_that_refuses_everything_gets_no_storm() {
    const SECONDS: u32 = 50;
    let world = World::start::<Sink>(FarEnd::default(), None);
    for _ in 0..SECONDS * 5 {
        world.send("shop", Sender::Server, &[Kind::Refused; 20], 0);
        sleep(Duration::from_millis(200)).await;
    }
    sleep(PROMISED_TIME).await;
    let requests = world.far_end.lock().requests;
    assert!(requests <= 3 * (SECONDS + 1) + 2 * MAX_FRUITLESS_SPLITS, "{requests}");
    assert_eq!(world.metrics.dropped_for(DropReason::Refused), u64::from(SECONDS) * 100);
}

#[tokio::test(start_paused = true)]
async fn spools_of_0_4_0_are_delivered_beside_a_damaged_file() {
    async fn check<D: Destination>(extension: &str, content: &[u8]) {
        let directory = tempfile::tempdir().unwrap();
        let path =
            |number: u64| directory.path().join(format!("{number:020}-2-5f0c1d2e3a4b6978.{extension}"));
        std::fs::create_dir(path(6)).unwrap();
        std::fs::write(path(7), content).unwrap();
        let events = [Kind::Refused, Kind::Good].map(|kind| Event::new("shop", Sender::Server, kind)).into();
        let world = World::start_in::<D>(directory, FarEnd { events, ..FarEnd::default() }, None);
        sleep(PROMISED_TIME).await;
        assert_eq!(world.arrivals(), BTreeMap::from([(0, 1), (1, 1)]), "{extension}");
        assert_eq!(world.metrics.dropped_for(DropReason::Disk), 2);
    }
    let head = r#"{"project":"shop","environment":"live","received_ms":7,"sdk_instance":null"#;
    let lines = [0, 1].map(|name| format!("{head},\"event\":{{\"eventName\":\"#{name}#\"}}}}\n")).concat();
    check::<Sink>("ndjson.gz", &gzip([lines.as_bytes()])).await;
    let batch = gzip([br##"{"events":[{"eventName":"#0#"},{"eventName":"#1#"}]}"##.as_slice()]);
    check::<Statsig>("json.gz", &batch).await;
    let request = [b"\x0a\x04shop\x12\x04live\x22".as_slice(), &[batch.len() as u8], &batch, b"\x2a\x04gzip"];
    check::<Upstream>("pb", &request.concat()).await;
}

#[test]
fn delivery_fails_permanently_only_for_bad_events() {
    let delivery = |status| classify(StatusCode::from_u16(status).unwrap());
    assert_eq!([200, 204].map(delivery), [Delivery::Accepted, Delivery::Accepted]);
    assert!([400, 413].map(delivery).iter().all(|it| matches!(it, Delivery::Refused(_))));
    assert!([302, 401, 404, 429, 503].map(delivery).iter().all(|it| matches!(it, Delivery::Failed(_))));
}
