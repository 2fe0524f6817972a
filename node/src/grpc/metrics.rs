//! What the public gRPC listener counts.

use std::sync::Arc;
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use tonic::Code;

use super::methods::Method;
use crate::admission::Class;
use crate::observability::slo::{self, Asker, Tally};

/// Counters of one listener. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Metrics {
    /// Finished calls, streams included, by method and status code.
    calls: Family<Call, Counter>,
    /// Time until the answer begins: for a unary call all of its work, for a stream only its admission.
    seconds: Family<Answer, Histogram>,
    /// Bytes of answers.
    sent: Counter,
    /// How readers fared.
    readers: Tally,
    /// Whether anything is counted that happens with each request.
    counts_requests: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Call {
    method: Arc<str>,
    code: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Answer {
    method: Arc<str>,
    /// `ok`, `failed` where the service is to blame, `refused` where it is not.
    outcome: &'static str,
}

impl Metrics {
    /// How readers fared.
    pub(crate) fn readers(&self) -> &Tally {
        &self.readers
    }

    /// The same, and single requests are counted only if this says so.
    pub fn counting_requests(self, counts_requests: bool) -> Self {
        Self { counts_requests, ..self }
    }

    /// The answer to a call begins.
    pub(super) fn answered(&self, class: Class, method: &Method, asker: &Asker, code: Code, took: Duration) {
        if !self.counts_requests {
            return;
        }
        let seconds =
            |outcome| self.seconds.get_or_create_owned(&Answer { method: method.name.clone(), outcome });
        let seconds = match slo::is_good(code) {
            Some(true) => method.ok_seconds.get_or_init(|| seconds("ok")),
            Some(false) => &seconds("failed"),
            None => &seconds("refused"),
        };
        seconds.observe(took.as_secs_f64());
        match class {
            Class::Fetch => self.readers.answered(asker, code, Some(took)),
            Class::Stream => self.readers.answered(asker, code, None),
            Class::Operators => self.readers.operated(code),
            Class::Health | Class::Relay => {}
        }
    }

    /// A part of an answer is on its way.
    pub(super) fn sent(&self, bytes: usize) {
        if self.counts_requests {
            self.sent.inc_by(bytes as u64);
        }
    }

    /// A call is over.
    pub(super) fn ended(&self, method: &Method, code: Code) {
        if !self.counts_requests {
            return;
        }
        let calls = || {
            let call = Call { method: method.name.clone(), code: code_name(code) };
            self.calls.get_or_create_owned(&call)
        };
        match code {
            Code::Ok => method.ok_calls.get_or_init(calls).inc(),
            _ => calls().inc(),
        };
    }

    /// Makes the counters and shows them in `registry`.
    pub fn register(registry: &mut Registry) -> Self {
        /// From an answer out of memory to a change that waits for an election.
        const BUCKETS: [f64; 12] =
            [0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 2.0, 10.0];
        let metrics = Self {
            calls: Family::default(),
            seconds: Family::new_with_constructor(|| Histogram::new(BUCKETS)),
            sent: Counter::default(),
            readers: Tally::default(),
            counts_requests: true,
        };
        let registry = registry.sub_registry_with_prefix("meridian_grpc");
        registry.register("calls", "Finished calls by method and status code", metrics.calls.clone());
        registry.register_with_unit(
            "answer",
            "Time until the answer to a call begins, by method and outcome",
            Unit::Seconds,
            metrics.seconds.clone(),
        );
        registry.register_with_unit("sent", "Bytes of answers", Unit::Bytes, metrics.sent.clone());
        metrics
    }
}

/// As gRPC spells it.
pub(super) fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
