//! Requests: of peers, of readers, and of SDKs that send events.

use std::sync::LazyLock;
use std::time::Duration;

use meridian_evaluation::Budget;
use meridian_evaluation::explain::Surroundings;
use meridian_evaluation::statsig::{Engine, Question, Visit};
use meridian_model::{Digest, EnvironmentRef};
use meridian_proto::raft::ActivityRequest;
use meridian_proto::{config, statsig};
use meridian_serve::events::batch::{BATCH_BYTES, BatchError, parts};
use meridian_serve::events::{Events, Metrics};
use meridian_serve::http::config::poll::Poll;
use meridian_serve::http::negotiation::Preconditions;
use meridian_serve::protocols::statsig::initialize::request::Request;
use meridian_serve::reads::consistency::Consistency;
use meridian_serve::render::coding::Coding;
use prost::Message as _;

/// A message of a peer; the first byte says which.
pub fn peer_message(input: &[u8]) {
    if let Some((kind, message)) = input.split_first() {
        meridian_replication::fuzzing::peer_message(*kind, message);
    }
}

/// A read request as headers (one `name: value` per line), as a message and as a query.
pub fn reader_headers(input: &[u8]) {
    let mut headers = http::HeaderMap::new();
    for line in input.split(|byte| *byte == b'\n') {
        let Some(colon) = line.iter().position(|byte| *byte == b':') else { continue };
        let (name, value) = (&line[..colon], line[colon + 1..].trim_ascii());
        if let (Ok(name), Ok(value)) =
            (http::HeaderName::from_bytes(name), http::HeaderValue::from_bytes(value))
        {
            headers.append(name, value);
        }
    }
    let _ = Consistency::from_headers(&headers);
    let preconditions = Preconditions::from_headers(&headers);
    let held = preconditions.find(&Digest([7; 32]), 1 << 20);
    assert!(
        held.is_none() || preconditions.accepted().choose(1 << 20).is_some(),
        "it holds what it does not take"
    );
    if let Ok(poll) = std::str::from_utf8(input).map_or(Ok(Poll::default()), Poll::from_query) {
        assert!(poll.wait.is_none_or(|wait| wait <= Duration::from_secs(60)));
        let _ = poll.resumed(&headers);
    }
    if let Ok(request) = config::GetConfigRequest::decode(input) {
        let _ = Consistency::from_message(request.demand.as_ref(), &headers);
    }
    if let Ok(request) = statsig::ConfigSpecRequest::decode(input) {
        assert_eq!(statsig::ConfigSpecRequest::decode(&*request.encode_to_vec()), Ok(request));
    }
}

/// A batch of events, whose first byte selects the compression. All events are counted, in bounded memory.
pub fn sent_events(input: &[u8]) {
    let Some((packing, body)) = input.split_first() else { return };
    let encoding = [Coding::Identity, Coding::Gzip, Coding::Zstd][usize::from(*packing) % 3];
    let events = Events::new(1, Metrics::default());
    let live = EnvironmentRef::parse("shop", "live").expect("two names");
    let mut count = 0;
    let mut take = |body: &[u8], coding| {
        parts::for_each(body, coding, BATCH_BYTES, |batch, _| {
            events.received(&live, batch, batch.session_id().as_deref());
            count += batch.events.len() as u64;
            Ok::<_, BatchError>(())
        })
    };
    let is_batch = take(body, encoding).is_ok();
    // Only a large body is cut into parts, and whitespace changes no event.
    if encoding == Coding::Identity && *packing >= 192 {
        let large = [body, &vec![b' '; 1 << 20]].concat();
        assert!(take(&large, encoding).is_ok() || !is_batch || !body.starts_with(br#"{"events":["#));
    }
    let asked = ActivityRequest { project: "shop".to_owned(), with_counts: true, ..Default::default() };
    let answer = events.answer(&asked);
    assert!(answer.encoded_len() <= 64 << 10);
    let counted = answer
        .counts
        .map_or(0, |counts| counts.names.iter().map(|named| named.count).sum::<u64>() + counts.others);
    assert_eq!(counted, count);
}

/// The body of Statsig's `initialize`, whose first byte selects the encoding. Every user gets an answer that is JSON.
pub fn statsig_user(input: &[u8]) {
    static ENGINE: LazyLock<Engine> = LazyLock::new(|| {
        Engine::new(include_bytes!("../../../node/evaluation/tests/evaluation/statsig.json"))
            .expect("it is a project")
    });
    let Some((encoding, body)) = input.split_first() else { return };
    let Ok(request) = Request::read(body, encoding % 2 == 1) else { return };
    let question = Question {
        user: &request.user,
        device: &request.device,
        visit: Visit::default(),
        hash: request.hash,
        targets: None,
    };
    let surroundings = Surroundings { now_ms: 1_800_000_000_000, id_list: &|_, _| Some(true) };
    let members = ENGINE.answer(&question, &surroundings, &mut Budget::full()).members;
    let json = [b"{", &*members, b"}"].concat();
    serde_json::from_slice::<serde_json::Value>(&json).expect("an answer is JSON");
}
