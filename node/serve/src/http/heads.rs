//! The status and headers of a read's response. A thread makes them once and copies them, because hashing a dozen
//! names costs more than the rest of an unchanged poll.

use std::hash::{BuildHasher as _, Hash};
use std::thread;

use axum::http::header::{CACHE_CONTROL, CONTENT_ENCODING, ETAG};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use foldhash::fast::RandomState;
use parking_lot::Mutex;

use super::caching::{Caching, Lifetime};
use super::cors::Cors;
use super::negotiation::Tag;
use crate::config;
use crate::reads::consistency::{ReleaseId, Stamp, StampValues};
use crate::render::coding::Coding;

/// About 2 KB each. A head that has lost its slot is made again.
const SLOTS: usize = 2_048;

/// All that the headers of a response depend on, except for the stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) status: StatusCode,
    pub(crate) release: Option<ReleaseId>,
    pub(crate) lifetime: Lifetime,
    pub(crate) tag: Option<Tag>,
    /// The coding of the body.
    pub(crate) coding: Coding,
    /// The protocol's own headers.
    pub(crate) fixed: &'static [(HeaderName, HeaderValue)],
    pub(crate) number: Option<(&'static HeaderName, u64)>,
}

pub struct Heads {
    caching: Caching,
    cors: Option<Cors>,
    hasher: RandomState,
    slots: Box<[Mutex<Option<Box<Slot>>>]>,
}

struct Slot {
    head: Head,
    stamp: Option<StampValues>,
    headers: HeaderMap,
}

impl Heads {
    pub fn new(config: &config::Http) -> Self {
        let slots = (0..SLOTS).map(|_| Mutex::default()).collect();
        let cors = Cors::new(&config.allowed_origins);
        Self { caching: Caching::new(config), cors, hasher: RandomState::default(), slots }
    }

    /// The slot follows from the `readers` and not from their release, so that a new release replaces the old head.
    pub(super) fn stamped(&self, readers: impl Hash, head: Head, stamp: &Stamp) -> HeaderMap {
        // Each thread has its own slots, because the copies of a header share its reference count.
        let place = (thread::current().id(), readers, head.status, head.coding, head.fixed.as_ptr());
        let mut slot = self.slots[self.hasher.hash_one(place) as usize % SLOTS].lock();
        slot.take_if(|slot| slot.head != head);
        let slot =
            slot.get_or_insert_with(|| Box::new(Slot { head, stamp: None, headers: self.make(&head) }));
        slot.stamp = Some(stamp.rewrite(slot.stamp, &mut slot.headers));
        slot.headers.clone()
    }

    pub(super) fn make(&self, head: &Head) -> HeaderMap {
        let mut headers = HeaderMap::with_capacity(16);
        headers.extend(head.fixed.iter().cloned());
        headers.insert(CACHE_CONTROL, self.caching.header(head.lifetime));
        if let Some(tag) = head.tag {
            headers.insert(ETAG, tag.header());
        }
        if head.coding != Coding::Identity {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static(head.coding.name()));
        }
        if let Some((name, number)) = head.number {
            headers.insert(name, number.into());
        }
        if let Some(release) = head.release {
            release.write(&mut headers);
        }
        if let Some(cors) = &self.cors {
            cors.write_constant(&mut headers);
        }
        headers
    }
}
