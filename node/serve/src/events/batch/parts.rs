//! Cuts a large batch into small ones while it is unpacked, so that its size does not set the memory that it takes.
//!
//! A batch is read twice, because SDKs write its metadata after its events, and each part repeats the metadata.

use std::io::{BufRead, BufReader, Read as _};

use super::{Batch, BatchError, with_null_for_non_finite};
use crate::render::coding::Coding;

/// A part is closed at this size. Sinks take requests of this size.
const PART_BYTES: usize = 1 << 20;

/// A part is also closed at this number, because tiny events take ten times the memory of their text.
const PART_EVENTS: usize = 2_000;

/// A larger event is dropped alone. The rest of a batch beside its events has the same bound.
pub(crate) const MAX_EVENT_BYTES: usize = 1 << 20;

/// The events of a batch that no part has.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Dropped {
    pub oversized: u64,
    pub unreadable: u64,
}

/// What surrounds the events.
struct Envelope {
    json: Vec<u8>,
    /// The place between the brackets of `events`.
    events_at: usize,
}

/// Calls `take` with each part, as a batch and as its JSON. It calls nothing if the body is not a batch, or if it
/// expands to more than `max_bytes`, with the metadata and the user counted for each event.
pub fn for_each<E: From<BatchError>>(
    body: &[u8],
    coding: Coding,
    max_bytes: usize,
    mut take: impl FnMut(&Batch<'_>, &[u8]) -> Result<(), E>,
) -> Result<Dropped, E> {
    let mut dropped = Dropped::default();
    let mut start = Vec::new();
    let packed = |source| BatchError::Packed { encoding: coding, source };
    coding
        .reader(body)
        .and_then(|it| it.take(PART_BYTES as u64 + 1).read_to_end(&mut start))
        .map_err(packed)?;
    let check_size = |batch: &Batch<'_>, events: usize, bytes: usize| {
        let expanded_bytes = events.saturating_mul(batch.repeated_bytes()).saturating_add(bytes);
        if expanded_bytes > max_bytes { Err(BatchError::TooLarge { max_bytes }) } else { Ok(()) }
    };
    if start.len() <= PART_BYTES {
        parse(&start, &mut |batch, json| -> Result<(), E> {
            check_size(batch, batch.events.len() + batch.malformed_count() as usize, start.len())?;
            take(batch, json)
        })??;
        return Ok(dropped);
    }

    let mut events = 0;
    let mut events_bytes = 0;
    let envelope = scan::<BatchError>(body, coding, max_bytes, |event| {
        events += 1;
        events_bytes += event.len();
        Ok(())
    })?;
    parse(&envelope.json, &mut |batch, _| check_size(batch, events, events_bytes))??;
    let (before, after) = envelope.json.split_at(envelope.events_at);
    let mut part = before.to_vec();
    let mut count = 0;
    let mut close = |part: &mut Vec<u8>, count: usize| {
        // The last event has a comma too.
        part.pop();
        part.extend_from_slice(after);
        let taken = parse(part, &mut take).unwrap_or_else(|_| {
            dropped.unreadable += count as u64;
            Ok(())
        });
        part.truncate(before.len());
        taken
    };
    let mut oversized = 0;
    scan::<E>(body, coding, max_bytes, |event| {
        if event.len() > MAX_EVENT_BYTES {
            oversized += 1;
            return Ok(());
        }
        part.extend_from_slice(event);
        part.push(b',');
        count += 1;
        if part.len() - before.len() >= PART_BYTES || count == PART_EVENTS {
            close(&mut part, std::mem::take(&mut count))?;
        }
        Ok(())
    })?;
    if count > 0 {
        close(&mut part, count)?;
    }
    Ok(Dropped { oversized, ..dropped })
}

fn parse<T>(json: &[u8], take: &mut impl FnMut(&Batch<'_>, &[u8]) -> T) -> Result<T, BatchError> {
    match Batch::read(json) {
        Err(BatchError::Json(error)) if error.is_syntax() => {
            let mended = with_null_for_non_finite(json);
            Ok(take(&Batch::read(&mended)?, &mended))
        }
        batch => Ok(take(&batch?, json)),
    }
}

/// Calls `take` with the text of each event, cut off one byte past [`MAX_EVENT_BYTES`]. It follows only strings and
/// brackets, and leaves the rest of JSON to the parser.
fn scan<E: From<BatchError>>(
    body: &[u8],
    coding: Coding,
    max_bytes: usize,
    mut take: impl FnMut(&[u8]) -> Result<(), E>,
) -> Result<Envelope, E> {
    let packed = |source| BatchError::Packed { encoding: coding, source };
    let mut reader = BufReader::with_capacity(64 << 10, coding.reader(body).map_err(packed)?);
    let mut envelope = Envelope { json: Vec::new(), events_at: 0 };
    let mut event = Vec::new();
    let mut syntax = Syntax::default();
    let mut is_in_events = false;
    let mut read_bytes = 0;
    loop {
        let bytes = reader.fill_buf().map_err(packed)?;
        let length = bytes.len();
        read_bytes += length;
        if length == 0 {
            return Ok(envelope);
        }
        if read_bytes > max_bytes || envelope.json.len() > MAX_EVENT_BYTES {
            return Err(BatchError::TooLarge { max_bytes }.into());
        }
        for &byte in bytes {
            let is_structure = syntax.read(byte);
            if is_structure && byte.is_ascii_whitespace() {
                continue;
            }
            if !is_in_events {
                let opens_list = is_structure && byte == b'[' && syntax.depth == 2;
                is_in_events =
                    opens_list && envelope.events_at == 0 && envelope.json.ends_with(br#""events":"#);
                envelope.json.push(byte);
                if is_in_events {
                    envelope.events_at = envelope.json.len();
                }
            } else if is_structure && (syntax.depth < 2 || syntax.depth == 2 && byte == b',') {
                if !event.is_empty() {
                    take(&event)?;
                    event.clear();
                }
                if syntax.depth < 2 {
                    is_in_events = false;
                    envelope.json.push(byte);
                }
            } else if event.len() <= MAX_EVENT_BYTES {
                event.push(byte);
            }
        }
        reader.consume(length);
    }
}

#[derive(Default)]
struct Syntax {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

impl Syntax {
    /// Returns whether the byte lies outside of a string.
    fn read(&mut self, byte: u8) -> bool {
        if self.is_in_string {
            self.is_in_string = byte != b'"' || self.is_escaped;
            self.is_escaped = byte == b'\\' && !self.is_escaped;
            return false;
        }
        match byte {
            b'"' => self.is_in_string = true,
            b'{' | b'[' => self.depth += 1,
            b'}' | b']' => self.depth = self.depth.saturating_sub(1),
            _ => {}
        }
        true
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    const MAX_BYTES: usize = 16 << 20;

    fn parts(json: &str) -> Result<(Vec<Value>, Dropped), BatchError> {
        let mut parts = Vec::new();
        let dropped =
            for_each(&crate::events::gzip([json.as_bytes()]), Coding::Gzip, MAX_BYTES, |_, json| {
                assert!(json.len() < PART_BYTES + 2 * MAX_EVENT_BYTES);
                parts.push(serde_json::from_slice(json).unwrap());
                Ok::<_, BatchError>(())
            })?;
        Ok((parts, dropped))
    }

    #[test]
    fn parts_have_all_events_in_order_and_the_metadata() {
        let event =
            |number| json!({"eventName": format!("e \\\"], {number}"), "user": {"a": ["x".repeat(5_000)]}});
        let mut events: Vec<_> = (0..2_000).map(event).collect();
        events.insert(700, json!({"eventName": "huge", "value": "y".repeat(3 << 20)}));
        let batch = json!({"a": {"events": [1]}, "events": events, "statsigMetadata": {"stableID": "d"}});
        let (parts, dropped) = parts(&format!("{batch:#}")).unwrap();
        assert_eq!(dropped, Dropped { oversized: 1, unreadable: 0 });
        assert!(parts.len() > 8 && parts.iter().all(|part| part["statsigMetadata"]["stableID"] == "d"));
        events.remove(700);
        assert!(parts.iter().flat_map(|part| part["events"].as_array().unwrap()).eq(&events));
    }

    #[test]
    fn batch_is_charged_for_what_each_event_repeats() {
        for (shared, bytes, events) in [("statsigMetadata", 2_000, 9_000), ("user", 500_000, 40)] {
            for padding in [0, PART_BYTES] {
                let read = |events| {
                    let events = vec![json!({"eventName": "a"}); events];
                    let batch = json!({"events": events, shared: {"a": "x".repeat(bytes)}});
                    parts(&(batch.to_string() + &" ".repeat(padding)))
                };
                assert!(read(20).is_ok());
                assert!(matches!(read(events), Err(BatchError::TooLarge { .. })), "{shared}");
            }
        }
    }

    #[test]
    fn large_body_that_is_no_batch_gives_no_part() {
        let events = r#"{"eventName":"a"},"#.repeat(100_000);
        for (sent, summary) in [
            (format!(r#"{{"events":[{events}"#), "EOF"),
            (format!(r#"{{"other":[{events}1]}}"#), "larger than"),
            (format!(r#"{{"events":[{events}{}]}}"#, " ".repeat(MAX_BYTES)), "larger than"),
        ] {
            let error = parts(&sent).unwrap_err().to_string();
            assert!(error.contains(summary), "{error}");
        }
    }
}
