//! The clients' history, for the checks of `meridian-chaos`, and the trace of the run.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use meridian_chaos::actor::Record;
use meridian_chaos::recording::{Breakdown, Event, Recording};

use crate::trace::Trace;

/// Shared by all applications of a run.
#[derive(Clone)]
pub(crate) struct History(Arc<Mutex<(Recording, Trace)>>);

impl History {
    pub(crate) fn new(recording: Recording, trace: Trace) -> Self {
        Self(Arc::new(Mutex::new((recording, trace))))
    }

    /// Records a violation that the checks of the history cannot detect.
    pub(crate) fn record_violation(&self, why: String) {
        self.record(Breakdown { at_us: self.now_us(), why }.into());
    }

    /// Adds a line to the trace only.
    pub(crate) fn note(&self, at: Duration, what: &str) {
        self.lock().1.note(at, what);
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Recording) -> T) -> T {
        read(&self.lock().0)
    }

    /// The digest of everything that was noted and recorded.
    pub(crate) fn digest(&self) -> String {
        self.lock().1.digest()
    }

    fn lock(&self) -> MutexGuard<'_, (Recording, Trace)> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Record for History {
    fn now_us(&self) -> u64 {
        u64::try_from(turmoil::sim_elapsed().unwrap_or_default().as_micros()).expect("a simulation is short")
    }

    fn record(&self, event: Event) {
        let mut held = self.lock();
        let (recording, trace) = &mut *held;
        trace.event(&event);
        recording.add(event);
    }
}
