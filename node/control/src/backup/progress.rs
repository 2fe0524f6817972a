//! Tells an operator how far a backup or a restore has come.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

/// Work that ends sooner prints nothing. An hour of work prints 1,800 lines.
const INTERVAL: Duration = Duration::from_secs(2);

/// The current step of the work. The default is never printed.
#[derive(Debug, Default)]
pub struct Progress(Arc<Mutex<Step>>);

#[derive(Debug, Default)]
struct Step {
    what: &'static str,
    done_bytes: u64,
    total_bytes: Option<u64>,
}

impl Progress {
    /// Prints the step on stderr until it is dropped. With JSON it prints nothing, because programs expect only
    /// errors there.
    pub fn printed(as_json: bool) -> Self {
        let progress = Self::default();
        if as_json {
            return progress;
        }
        let step = Arc::downgrade(&progress.0);
        tokio::spawn(async move {
            loop {
                tokio::time::sleep(INTERVAL).await;
                let Some(line) = step.upgrade().map(|step| step.lock().line()) else { return };
                // A closed stderr does not harm the work.
                let _ = writeln!(io::stderr(), "{line}");
            }
        });
        progress
    }

    pub fn begin(&self, what: &'static str, total_bytes: Option<u64>) {
        *self.0.lock() = Step { what, done_bytes: 0, total_bytes };
    }

    pub fn advance(&self, bytes: usize) {
        self.0.lock().done_bytes += bytes as u64;
    }
}

impl Step {
    fn line(&self) -> String {
        let megabytes = |bytes: u64| bytes as f64 / 1e6;
        match (self.done_bytes, self.total_bytes) {
            (0, None) => self.what.to_owned(),
            (done, None) => format!("{}: {:.1} MB", self.what, megabytes(done)),
            (done, Some(total)) => {
                format!("{}: {:.1} of {:.1} MB", self.what, megabytes(done), megabytes(total))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_counts_the_bytes_of_each_step() {
        let progress = Progress::default();
        let line = || progress.0.lock().line();
        progress.begin("receiving", Some(4_000_000));
        progress.advance(1_000_000);
        progress.advance(500_000);
        assert_eq!(line(), "receiving: 1.5 of 4.0 MB");
        progress.begin("reading", None);
        assert_eq!(line(), "reading");
        progress.advance(200_000);
        assert_eq!(line(), "reading: 0.2 MB");
    }
}
