//! What a node takes from the machine under it: sockets, threads, and leave to block.
//!
//! Built with the feature `simulation`, it gets a simulated network and one thread instead, and disks in memory
//! (`storage`): a seed then decides everything that happens, and what failed once fails again. Only `chaos/sim` builds
//! nodes so.

use std::io;

#[cfg(not(feature = "simulation"))]
pub use tokio::net::{TcpListener, TcpStream};
#[cfg(feature = "simulation")]
pub use turmoil::net::{TcpListener, TcpStream};

/// A listener that is bound and does not belong to a runtime yet.
#[cfg(not(feature = "simulation"))]
pub type Bound = std::net::TcpListener;
/// A listener that is bound.
#[cfg(feature = "simulation")]
pub type Bound = TcpListener;

/// Takes a listener into the runtime that this is called on.
pub fn adopt(bound: Bound) -> io::Result<TcpListener> {
    #[cfg(not(feature = "simulation"))]
    let bound = {
        bound.set_nonblocking(true)?;
        TcpListener::from_std(bound)?
    };
    Ok(bound)
}

/// Runs work that blocks beside the runtime. The error is the work's panic.
pub async fn offload<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, tokio::task::JoinError> {
    #[cfg(feature = "simulation")]
    return Ok(work());
    #[cfg(not(feature = "simulation"))]
    tokio::task::spawn_blocking(work).await
}

/// Runs work that blocks right here; other tasks of the runtime move to another thread meanwhile.
pub(crate) fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    #[cfg(feature = "simulation")]
    return work();
    #[cfg(not(feature = "simulation"))]
    tokio::task::block_in_place(work)
}

/// Runs a task on a thread and a runtime of its own: it may block, and others cannot hold it up.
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
