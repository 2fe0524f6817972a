//! The flags that every command takes: endpoints, credentials and output format.

use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};
use meridian_client::tls::{self, Identity};
use meridian_client::{Client, Endpoint, Error, Options, Secret, Tls};

use crate::flags::{secret, up_to_an_hour};
use crate::names::Parsed;
use crate::output::Output;
use crate::view::OutputFormat;

const HEADING: &str = "Cluster and output";

#[derive(Clone, Debug, Args)]
pub struct Global {
    /// Nodes in order of preference, separated by commas: https://host:port, or http://host:port for
    /// plaintext. Without a scheme TLS is tried first, except on this machine
    #[arg(
        long,
        global = true,
        help_heading = HEADING,
        env = "MERIDIAN_ENDPOINTS",
        value_delimiter = ',',
        value_parser = Parsed::<Endpoint>::new(),
        value_name = "https://HOST:PORT,…",
        default_value = "127.0.0.1:7400"
    )]
    pub endpoints: Vec<Endpoint>,

    /// Operator token, or an SDK key for reads
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_TOKEN", hide_env_values = true, value_parser = secret)]
    pub token: Option<Secret>,

    /// How results are printed; json is one line per result
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_OUTPUT", value_enum, default_value_t)]
    pub output: OutputFormat,

    /// Time for one call, over all its attempts, e.g. 10s, 500ms, 2m
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_DEADLINE", default_value = "10s", value_name = "TIME", value_parser = up_to_an_hour)]
    pub deadline: Duration,

    /// Trusted CA certificates in PEM [default: those of the system]. Enables TLS for all endpoints without
    /// http://
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_CA", value_name = "FILE", value_parser = file())]
    pub ca: Option<PathBuf>,

    /// Client certificate in PEM, for nodes that require one
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_CLIENT_CERTIFICATE", value_name = "FILE", value_parser = file())]
    pub client_certificate: Option<PathBuf>,

    /// Private key of the client certificate, in PEM
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_CLIENT_KEY", value_name = "FILE", value_parser = file())]
    pub client_key: Option<PathBuf>,

    /// Name that the nodes' certificates must match [default: the endpoint's host]
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_SERVER_NAME", value_name = "NAME")]
    pub server_name: Option<String>,
}

impl Global {
    /// Builds a client from the flags, and reads the files that they name.
    pub fn client(&self) -> Result<Client, Error> {
        Client::new(self.options()?)
    }

    /// Builds the options of [`Global::client`]. Also starts to print the client's warnings on stderr.
    pub fn options(&self) -> Result<Options, Error> {
        Output::new(self.output).show_warnings();
        // An empty variable counts as unset.
        let token = self.token.clone().filter(|token| !token.expose().is_empty());
        let options = Options::new(self.endpoints.iter().cloned());
        Ok(Options { token, deadline: self.deadline, tls: self.tls()?, ..options })
    }

    /// Returns `None` without TLS flags, so that the endpoints' schemes decide.
    fn tls(&self) -> Result<Option<Tls>, Error> {
        fn given(path: &Option<PathBuf>) -> Option<&Path> {
            path.as_deref().filter(|path| !path.as_os_str().is_empty())
        }
        let ca_pem = given(&self.ca).map(|path| read("CA certificate", path)).transpose()?;
        let identity = match (given(&self.client_certificate), given(&self.client_key)) {
            (None, None) => None,
            (Some(certificate), Some(key)) => Some(Identity {
                certificate_pem: read("client certificate", certificate)?,
                key_pem: read("client key", key)?,
            }),
            (Some(_), None) => {
                return Err(Error::Options("a client certificate takes its key: --client-key"));
            }
            (None, Some(_)) => {
                return Err(Error::Options("a client key takes its certificate: --client-certificate"));
            }
        };
        let server_name = self.server_name.clone().filter(|name| !name.is_empty());
        let tls = Tls { ca_pem, identity, server_name };
        let is_asked = tls.ca_pem.is_some() || tls.identity.is_some() || tls.server_name.is_some();
        Ok(is_asked.then_some(tls))
    }
}

/// Unlike clap's parser this accepts an empty path, because a variable may be empty.
fn file() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}

fn read(what: &'static str, path: &Path) -> Result<Vec<u8>, tls::Error> {
    std::fs::read(path)
        .map_err(|error| tls::Error::Pem { what, why: format!("cannot read {}: {error}", path.display()) })
}
