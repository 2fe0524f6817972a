//! Faults that treat the packets of one link differently.
//!
//! The simulated network has only whole cuts. So it holds all packets of a filtered link, and each step delivers those
//! that pass. A packet that stays held blocks its connection, as a packet that TCP sends again in vain does.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use turmoil::{Protocol, Segment, Sim};

use crate::nodes::PORTS;

const MAX_SMALL_PACKET_BYTES: usize = 1_400;

/// Applies to one direction of a link.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Filter {
    LargePacketsLost,
    /// Packets to a listener are lost. The connections that the receiver has opened go on.
    InboundDropped,
    /// Each connection gets this rate, as under fair queueing.
    Thin {
        bytes_per_second: u32,
    },
}

#[derive(Default)]
pub(crate) struct Filters {
    /// By sender and receiver.
    active: BTreeMap<(IpAddr, IpAddr), Filter>,
    /// When the next packet of a thin connection arrives.
    arrivals: BTreeMap<(SocketAddr, SocketAddr), Duration>,
}

impl Filters {
    pub(crate) fn add(&mut self, sim: &Sim<'_>, from: IpAddr, to: IpAddr, filter: Filter) {
        sim.hold(from, to);
        self.active.insert((from, to), filter);
    }

    pub(crate) fn clear(&mut self, sim: &Sim<'_>) {
        for (from, to) in std::mem::take(self).active.into_keys() {
            sim.release(from, to);
        }
    }

    pub(crate) fn deliver(&mut self, sim: &Sim<'_>) {
        let now = sim.elapsed();
        sim.links(|links| {
            for link in links {
                let (one, other) = link.pair();
                if self.active.contains_key(&(one, other)) || self.active.contains_key(&(other, one)) {
                    link.filter(|sent| self.passes(now, sent.pair(), sent.protocol()))
                        .for_each(|sent| sent.deliver());
                }
            }
        });
    }

    fn passes(&mut self, now: Duration, (from, to): (SocketAddr, SocketAddr), packet: &Protocol) -> bool {
        let bytes = match packet {
            Protocol::Tcp(Segment::Data(_, data)) => data.len(),
            _ => 0,
        };
        match self.active.get(&(from.ip(), to.ip())) {
            None => true,
            Some(Filter::LargePacketsLost) => bytes <= MAX_SMALL_PACKET_BYTES,
            Some(Filter::InboundDropped) => !PORTS.contains(&to.port()),
            Some(Filter::Thin { bytes_per_second }) => {
                let arrival = now + Duration::from_secs(bytes as u64) / *bytes_per_second;
                let is_due = *self.arrivals.entry((from, to)).or_insert(arrival) <= now;
                if is_due {
                    self.arrivals.remove(&(from, to));
                }
                is_due
            }
        }
    }
}
