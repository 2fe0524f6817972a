//! Adds what the limits decide to the counts that operators see: the traffic, the service levels, and the clients of a
//! version.

use std::net::SocketAddr;

use meridian_ratelimit::request::Purpose;
use meridian_ratelimit::{Demand, LimitError};

use super::access::{Access, Reader};
use crate::adoption::Refused;
use crate::traffic::Client;

impl Access {
    /// Only a read brings a version, and an upload is not among the reads of the service levels.
    #[inline]
    pub(super) fn count_request(
        &self,
        reader: &Reader,
        purpose: Purpose,
        from: Option<SocketAddr>,
        result: &Result<(), LimitError>,
    ) {
        let client = client(reader, from);
        match result {
            Ok(()) => self.admission.traffic().admitted(client),
            Err(why) => self.admission.traffic().refused(client, why),
        }
        match (result, purpose) {
            (Ok(()), Purpose::Read) => self.adoption.admitted(client),
            (Err(why), Purpose::Read) => {
                self.count_failed_read(reader, why);
                self.adoption.refused(client, Refused::Request);
            }
            (Err(why), Purpose::IdList) => self.count_failed_read(reader, why),
            (Ok(()), Purpose::IdList) | (_, Purpose::Other) => {}
        }
    }

    pub(super) fn count_refused_stream(&self, reader: &Reader, from: Option<SocketAddr>, why: &LimitError) {
        let client = client(reader, from);
        self.admission.traffic().refused_stream(client, why);
        self.count_failed_read(reader, why);
        self.adoption.refused(client, Refused::Stream);
    }

    /// The refusal of a heavy client is not a failure of the service.
    fn count_failed_read(&self, reader: &Reader, why: &LimitError) {
        if why.demand == Demand::Light {
            self.admission.traffic().failed_reads().refused(&reader.environment.project);
        }
    }
}

fn client(reader: &Reader, from: Option<SocketAddr>) -> Client<'_> {
    Client { environment: &reader.environment, key: reader.holder.hash().id(), from }
}
