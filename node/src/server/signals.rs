//! Shutdown triggers: SIGTERM, SIGINT, the end of stdin, and SIGUSR1 to leave the cluster.

use std::io;

use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// The node returns with its data.
    ForNow,
    /// The node does not return. A learner leaves the cluster first.
    ForGood,
}

/// Resolves at the first signal or, optionally, at the end of stdin. A second signal exits with code 1.
/// Signals are caught as soon as this function returns. Needs a runtime.
pub fn asked_to_stop(until_stdin_closes: bool) -> io::Result<impl Future<Output = Stop>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut leave = signal(SignalKind::user_defined1())?;
    let mut next = async move || {
        tokio::select! {
            _ = terminate.recv() => Stop::ForNow,
            _ = interrupt.recv() => Stop::ForNow,
            _ = leave.recv() => Stop::ForGood,
        }
    };
    let (signalled, first_signal) = oneshot::channel();
    #[allow(clippy::disallowed_methods, reason = "a second signal skips the graceful stop")]
    tokio::spawn(async move {
        // The receiver is gone if stdin closed first.
        let _ = signalled.send(next().await);
        next().await;
        tracing::warn!("a second signal: exiting immediately");
        meridian_api::output_queue::STDERR.flush();
        std::process::exit(1);
    });
    let stdin_end = if until_stdin_closes { Some(end_of_stdin()?) } else { None };
    Ok(async move {
        let stdin_ended = async {
            match stdin_end {
                Some(end) => end.await.unwrap_or_default(),
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            first = first_signal => first.unwrap_or(Stop::ForNow),
            () = stdin_ended => Stop::ForNow,
        }
    })
}

/// Uses its own thread, because a pending read of tokio's stdin blocks the runtime's shutdown.
fn end_of_stdin() -> io::Result<oneshot::Receiver<()>> {
    let (ended, end) = oneshot::channel();
    std::thread::Builder::new().name("stdin".to_owned()).spawn(move || {
        // An error counts as the end.
        let _ = io::copy(&mut io::stdin().lock(), &mut io::sink());
        let _ = ended.send(());
    })?;
    Ok(end)
}
