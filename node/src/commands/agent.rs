//! `meridian agent`: turns its flags into settings and an upstream.

use std::path::PathBuf;

use meridian_ctl::{Connection, Global};
use meridian_serve::config::edge::{NO_FILE, UNNAMED_REGION};
use meridian_serve::config::{Config, ConfigError, Sources};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Directory for the last config. It must outlive the agent, and only one agent may use it
    #[arg(long, value_name = "DIR", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    cache_dir: String,

    /// SDK key, or - for stdin [default: --token-file or --token]
    #[arg(long, value_name = "KEY", env = "MERIDIAN_SDK_KEY", hide_env_values = true, value_parser = meridian_ctl::secret_or_stdin)]
    key: Option<meridian_client::Secret>,

    /// The region that the agent runs in. It prefers endpoints with this label, as in eu-west=https://10.1.0.5:7400, and
    /// gets a rollout's version no earlier than this region [default: the label of the first endpoint]
    #[arg(long, value_name = "NAME")]
    region: Option<String>,

    /// The gRPC port on 127.0.0.1. HTTP uses this port plus 2, and health and metrics this port plus 3. With 0, the
    /// agent chooses free ports and logs them [default: 7400]
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(..=65_532))]
    base_port: Option<u16>,

    /// Further settings, TOML or JSON: the tables listen, tls, http, network, limits, freshness, events, countries, metrics, telemetry
    /// and log of a node
    // Ignores MERIDIAN_CONFIG, because on a node's machine that names the node's file.
    #[arg(long, value_name = "FILE", default_value = NO_FILE, hide_default_value = true)]
    config: PathBuf,
}

impl Args {
    /// `overrides` are those of `--set`, which win.
    pub fn sources(&self, overrides: Vec<(String, String)>) -> Sources {
        let mut flags = vec![("data_dir".to_owned(), self.cache_dir.clone())];
        flags.extend(self.region.clone().map(|region| ("region".to_owned(), region)));
        if let Some(base) = self.base_port {
            for (listener, offset) in [("grpc", 0), ("http", 2), ("admin", 3)] {
                let port = if base == 0 { 0 } else { base + offset };
                flags.push((format!("listen.{listener}"), format!("127.0.0.1:{port}")));
            }
        }
        flags.extend(overrides);
        Sources::of_process(self.config.clone(), flags)
    }

    pub fn upstream(&self, global: Global, config: &Config) -> Result<Connection, ConfigError> {
        // A shell that has both variables has an operator's token in the second.
        let key = self.key.clone().filter(|key| !key.trimmed().is_empty());
        let global = if key.is_some() { Global { token: key, token_file: None, ..global } } else { global };
        // Leaves out the token of a context, which is an operator's too.
        let mut connection =
            global.prepare().map_err(|error| ConfigError::source("agent", error.to_string()))?;
        let options = &mut connection.options;
        if options.token.is_none() {
            let problem = "is not set: make a key with `meridian key create PROJECT/ENVIRONMENT`";
            return Err(ConfigError::source("MERIDIAN_SDK_KEY", problem));
        }
        let own_port = format!(":{}", config.listen.grpc.port());
        let is_own = |endpoint: &&meridian_client::Endpoint| {
            let host = endpoint.host();
            endpoint.authority().ends_with(&own_port)
                && (host == "localhost" || host.parse() == Ok(config.listen.grpc.ip()))
        };
        if let Some(own) = options.endpoints.iter().find(is_own) {
            let problem = format!(
                "names {own}, where this agent would listen: name the cluster's nodes, or move the agent with \
                 --base-port"
            );
            return Err(ConfigError::source("MERIDIAN_ENDPOINTS", problem));
        }
        if let Some(region) = &self.region
            && options.endpoints.iter().any(|endpoint| endpoint.region().is_some())
            && options.endpoints.iter().all(|endpoint| endpoint.region() != Some(region))
        {
            tracing::warn!(region, "no endpoint has this region: check its spelling");
        }
        options.region = Some(config.region.to_string()).filter(|region| region != UNNAMED_REGION);
        Ok(connection)
    }
}
