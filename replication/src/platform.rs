//! Sockets, threads and blocking calls.
//!
//! The feature `simulation` replaces them by a simulated network and a single thread, so that a seed
//! determines a whole run. Only `chaos/sim` enables it.

use std::io;

#[cfg(not(feature = "simulation"))]
pub use tokio::net::{TcpListener, TcpStream};
#[cfg(feature = "simulation")]
pub use turmoil::net::{TcpListener, TcpStream};

/// A listener that is bound and does not belong to a runtime yet.
#[cfg(not(feature = "simulation"))]
pub type Bound = std::net::TcpListener;
#[cfg(feature = "simulation")]
pub type Bound = TcpListener;

/// Registers a listener with the current runtime.
pub fn adopt(bound: Bound) -> io::Result<TcpListener> {
    #[cfg(not(feature = "simulation"))]
    let bound = {
        bound.set_nonblocking(true)?;
        TcpListener::from_std(bound)?
    };
    Ok(bound)
}

/// Runs blocking work on another thread. Fails if the work panics.
pub async fn offload<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    #[cfg(feature = "simulation")]
    return Ok(work());
    #[cfg(not(feature = "simulation"))]
    {
        // The types are erased, because tokio would otherwise compile a whole task for each caller.
        let work: Box<dyn FnOnce() -> Box<dyn std::any::Any + Send> + Send> = Box::new(|| Box::new(work()));
        let result = tokio::task::spawn_blocking(work).await?;
        Ok(*result.downcast().expect("it is the result of `work`"))
    }
}

/// Drops a value whose drop may block on another thread, if the caller belongs to a runtime.
pub fn drop_apart(value: impl Send + 'static) {
    match tokio::runtime::Handle::try_current() {
        Ok(runtime) if cfg!(not(feature = "simulation")) => drop(runtime.spawn_blocking(move || drop(value))),
        _ => drop(value),
    }
}

/// Runs blocking work on this thread, while the runtime's other tasks move to another one. The
/// single-threaded runtime of an offline tool waits instead.
pub(crate) fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(feature = "simulation")]
    return work();
    #[cfg(not(feature = "simulation"))]
    match tokio::runtime::Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(tokio::runtime::RuntimeFlavor::CurrentThread) => work(),
        _ => tokio::task::block_in_place(work),
    }
}

/// Runs a task on its own thread and runtime, where it may block and other tasks cannot delay it.
pub fn spawn_apart(name: &str, task: impl Future<Output = ()> + Send + 'static) -> io::Result<()> {
    #[cfg(feature = "simulation")]
    drop((name, tokio::spawn(task)));
    #[cfg(not(feature = "simulation"))]
    {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::Builder::new().name(name.to_owned()).spawn(move || runtime.block_on(task))?;
    }
    Ok(())
}
