//! `meridian health`: probes one node, for containers that have neither a shell nor curl. Sends no token.

use std::io;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, ensure};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use meridian_client::Options;
use meridian_ctl::{Global, OutputFormat};
use meridian_proto::config::config_service_server;
use meridian_serve::config::Address;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::Code;
use tonic::transport::{Channel, Endpoint, Uri};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

const LOCAL_ADMIN: &str = "127.0.0.1:7403";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The question to ask
    #[arg(value_enum, default_value = "ready")]
    check: Check,

    /// The admin listener to ask, with or without TLS; its certificate is not verified
    // The gRPC port is silent while a node loads its state, so it cannot tell whether the node is live.
    #[arg(long, value_name = "HOST:PORT", required_if_eq("check", "live"))]
    admin: Option<Address>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Check {
    /// The process needs no restart; requires --admin
    Live,
    /// The node is ready to serve clients
    Ready,
    /// The node is ready, and its staleness is within freshness.bound_ms
    Fresh,
}

/// Returns the text to print if the answer is yes.
pub fn run(global: Global, Args { check, admin }: Args) -> BoxFuture<'static, anyhow::Result<String>> {
    Box::pin(async move {
        let (word, path, service) = match check {
            Check::Live => ("live", "livez", ""),
            Check::Ready => ("ready", "readyz", ""),
            Check::Fresh => ("fresh", "healthz", config_service_server::SERVICE_NAME),
        };
        // Beside an agent, MERIDIAN_ENDPOINTS names the agent's upstream.
        let is_beside_agent = admin.is_none() && global.has_endpoints_from_environment();
        let place = if is_beside_agent { " on this machine (--endpoints asks a node instead)" } else { "" };
        let admin = if is_beside_agent {
            Some(LOCAL_ADMIN.parse().map_err(|error| anyhow!("{error}"))?)
        } else {
            admin
        };
        let (node, probe): (_, BoxFuture<'_, _>) = match &admin {
            Some(address) => (address.to_string(), Box::pin(ask_admin(address, path))),
            None => {
                let options = global.prepare()?.options;
                (options.endpoints[0].to_string(), Box::pin(ask_grpc(options, service)))
            }
        };
        tokio::time::timeout(global.deadline, probe)
            .await
            .unwrap_or_else(|_| Err(anyhow!("no response within {:?}", global.deadline)))
            .with_context(|| format!("{node} is not {word}{place}"))?;
        Ok(if global.output == OutputFormat::Json {
            serde_json::json!({ "address": node, "check": word, "ok": true }).to_string()
        } else {
            format!("{node} is {word}")
        })
    })
}

/// Accepts any certificate, as a kubelet does, because a restart does not mend an expired one.
async fn ask_admin(address: &Address, path: &str) -> anyhow::Result<()> {
    let client = meridian_outbound::builder().no_proxy().tls_danger_accept_invalid_certs(true).build()?;
    let get = |scheme| client.get(format!("{scheme}://{address}/{path}")).send();
    let mut response = match get("https").await {
        Ok(response) => response,
        Err(_) => get("http").await?,
    };
    // The reason is one short line.
    let reason = response.chunk().await?.unwrap_or_default();
    let (status, reason) = (response.status(), String::from_utf8_lossy(&reason));
    ensure!(status != reqwest::StatusCode::SERVICE_UNAVAILABLE, "{}", reason.trim());
    ensure!(
        status.is_success() && reason.trim() == "ok",
        "it responds with {status}, unlike an admin listener: check the port"
    );
    Ok(())
}

async fn ask_grpc(options: Options, service: &str) -> anyhow::Result<()> {
    let request = HealthCheckRequest { service: service.to_owned() };
    let response = HealthClient::new(connect(options).await?).check(request).await;
    let response = response.map_err(|status| match status.code() {
        // The library gives these codes to an HTTP page, and to a server without the health service.
        Code::Internal | Code::Unimplemented => {
            anyhow!("it does not answer as a node's gRPC port does: check the port, and https://")
        }
        _ => anyhow!("{}: check the port, and https://", status.message()),
    })?;
    ensure!(
        response.get_ref().status() == ServingStatus::Serving,
        "it reports NOT_SERVING; --admin shows the reason"
    );
    Ok(())
}

/// Bypasses the client, because it would fail over to another node.
async fn connect(options: Options) -> anyhow::Result<Channel> {
    let node = options.endpoints[0].clone();
    let endpoint = Endpoint::from_shared(format!("http://{}", node.authority()))?;
    if !options.speaks_tls(&node) {
        return Ok(endpoint.connect().await?);
    }
    let tls = options.tls.unwrap_or_default();
    let mut config = tls.rustls()?;
    config.alpn_protocols = vec![b"h2".to_vec()];
    let name = tls.server_name.unwrap_or_else(|| node.host().trim_matches(['[', ']']).to_owned());
    let socket = TcpStream::connect(node.authority()).await?;
    let stream = TlsConnector::from(Arc::new(config)).connect(ServerName::try_from(name)?, socket).await?;
    let mut stream = Some(TokioIo::new(stream));
    let once = move |_: Uri| {
        std::future::ready(stream.take().ok_or(io::Error::from(io::ErrorKind::ConnectionReset)))
    };
    Ok(endpoint.connect_with_connector(tower::service_fn(once)).await?)
}
