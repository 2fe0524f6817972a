//! A scripted node on a real socket, for the tests of the command in `node/tests/e2e`.

#[path = "script.rs"]
mod script;

use std::sync::LazyLock;

use meridian_client::Endpoint;
use meridian_testing::Port;
pub(crate) use script::*;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};
use tokio_stream::wrappers::TcpListenerStream;

/// The nodes have their own runtime, because a test blocks its thread while a command runs.
static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());

impl Node {
    pub(crate) async fn start(act: Act) -> Self {
        let started = RUNTIME.spawn(async {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            Self::serve(listener.local_addr().unwrap(), TcpListenerStream::new(listener), act)
        });
        started.await.unwrap()
    }
}

/// An address without a listener.
pub(crate) async fn closed_port() -> Endpoint {
    static PORT: LazyLock<Port> = LazyLock::new(Port::reserve);
    PORT.address().into()
}
