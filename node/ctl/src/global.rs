//! The flags that every command takes: endpoints, credentials and output format.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{FalseyValueParser, OsStringValueParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{ArgMatches, Args, FromArgMatches};
use meridian_client::{Endpoint, Secret};

use crate::flags::{secret, up_to_an_hour};
use crate::names::Parsed;
use crate::view::OutputFormat;

const HEADING: &str = "Cluster and output";

#[derive(Clone, Debug, Args)]
pub struct Global {
    // Comes first, because clap forgets the source of a value when it fills that field.
    #[command(flatten)]
    pub sources: Sources,

    /// Nodes in order of preference, separated by commas: https://host:port, or http://host:port for
    /// plaintext. Without a scheme, only this machine is reached in plaintext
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

    /// A file with the token, instead of --token. A waiting command reads it again when its token has expired
    #[arg(long, global = true, help_heading = HEADING, value_name = "FILE", value_parser = file())]
    pub token_file: Option<PathBuf>,

    /// A cluster from `meridian context list`. Other options and variables override its settings [default: the
    /// selected one, unless endpoints are named]
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_CONTEXT", value_name = "NAME")]
    pub context: Option<String>,

    /// How results are printed; json is one line per result
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_OUTPUT", value_enum, default_value_t)]
    pub output: OutputFormat,

    /// Time for one call, over all its attempts, e.g. 10s, 500ms, 2m
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_DEADLINE", default_value = "10s", value_name = "TIME", value_parser = up_to_an_hour)]
    pub deadline: Duration,

    /// Time that one node may stall before the command asks another, for overloaded machines [default: 2s, and 550ms for a ping]
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_ATTEMPT_TIMEOUT", value_name = "TIME", value_parser = up_to_an_hour)]
    pub attempt_timeout: Option<Duration>,

    /// Trusted CA certificates in PEM [default: those of the system]. Enables TLS for all endpoints without
    /// http://
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_CA", value_name = "FILE", value_parser = file())]
    pub ca: Option<PathBuf>,

    /// Never use plaintext, neither on this machine nor for http://
    #[arg(long, global = true, help_heading = HEADING, env = "MERIDIAN_REQUIRE_TLS", value_parser = FalseyValueParser::new())]
    pub require_tls: bool,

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
    /// Whether a flag or a variable names the endpoints.
    pub(crate) fn names_endpoints(&self) -> bool {
        self.sources.endpoints != Some(ValueSource::DefaultValue) && !self.endpoints.is_empty()
    }

    pub fn names_cluster(&self) -> bool {
        self.names_endpoints() || self.context.as_ref().is_some_and(|name| !name.is_empty())
    }

    /// Acts as if the command line had named them.
    pub fn name_endpoints(&mut self, endpoints: Vec<Endpoint>) {
        (self.endpoints, self.sources.endpoints) = (endpoints, Some(ValueSource::CommandLine));
    }

    pub fn has_endpoints_from_environment(&self) -> bool {
        self.sources.endpoints == Some(ValueSource::EnvVariable)
    }
}

// Where values come from. It adds no flag. A doc comment would become the help of the binary.
#[derive(Clone, Debug)]
pub struct Sources {
    endpoints: Option<ValueSource>,
}

impl FromArgMatches for Sources {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self { endpoints: matches.value_source("endpoints") })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        Self::from_arg_matches(matches).map(|sources| *self = sources)
    }
}

impl Args for Sources {
    fn augment_args(command: clap::Command) -> clap::Command {
        command
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        command
    }
}

/// Unlike clap's parser this accepts an empty path, because a variable may be empty.
fn file() -> impl TypedValueParser<Value = PathBuf> {
    OsStringValueParser::new().map(PathBuf::from)
}
