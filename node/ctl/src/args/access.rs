//! What is done with those who may ask: SDK keys, operators, and how much each may ask for.

use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, ValueEnum};
use meridian_client::Secret;
use meridian_client::proto::admin;
use uuid::Uuid;

use super::documents::Repeat;
use super::examples;
use crate::exit::exit_codes;
use crate::flags::{overlap, rate, secret, up_to_ten_years};
use crate::names::{EnvironmentName, Name};

/// `meridian key …`
#[derive(Clone, Debug, Subcommand)]
pub enum KeyCommand {
    /// Make a key. Its secret is printed once, alone on stdout: the cluster keeps only a hash
    #[command(after_help = examples!(
        "SDK_KEY=$(meridian key create shop/production --label web --expires 90d)",
        "meridian key create shop/production --label ios --import - < statsig-server-secret"
    ))]
    Create {
        /// The environment it reads
        #[arg(value_name = "PROJECT/ENV")]
        environment: EnvironmentName,
        /// What you call it
        #[arg(long, default_value = "", hide_default_value = true)]
        label: String,
        #[command(flatten)]
        validity: Validity,
        #[command(flatten)]
        import: Import,
    },
    /// List keys, without their secrets
    #[command(after_help = examples!("meridian key list shop/production"))]
    List {
        /// Only those of this environment
        #[arg(value_name = "PROJECT/ENV")]
        environment: Option<EnvironmentName>,
    },
    /// End a key: SDKs that hold it are refused from then on, and their streams end
    #[command(after_help = examples!("meridian key revoke 9f86d081884c7d65"))]
    Revoke {
        /// Its id, as `key list` shows it
        id: Name,
        #[command(flatten)]
        repeat: Repeat,
    },
    /// Make a new key in place of one, which stays valid for a while. Its secret is printed once, alone on stdout
    #[command(after_help = examples!(
        "SDK_KEY=$(meridian key rotate 9f86d081884c7d65 --overlap 24h)",
        "meridian key rotate 9f86d081884c7d65 --overlap 2w --expires 90d --import - < new-secret"
    ))]
    Rotate {
        /// Id of the key that goes, as `key list` shows it
        id: Name,
        /// How long the old one stays valid: give SDKs the new one meanwhile. At most 90d
        #[arg(long, value_name = "TIME", default_value = "24h", value_parser = overlap)]
        overlap: Duration,
        #[command(flatten)]
        validity: Validity,
        #[command(flatten)]
        import: Import,
    },
}

/// Until when a credential is good.
#[derive(Clone, Copy, Debug, Args)]
pub struct Validity {
    /// How long it is good for, e.g. 90d, 10w; without it, until it is revoked
    #[arg(long, value_name = "TIME", value_parser = up_to_ten_years)]
    pub expires: Option<Duration>,
}

impl Validity {
    /// As messages carry it.
    pub(crate) fn valid_for_ms(self) -> Option<u64> {
        self.expires.map(ms)
    }
}

/// A time that was parsed to be bounded, as messages carry it.
pub(crate) fn ms(time: Duration) -> u64 {
    time.as_millis() as u64
}

/// A secret from elsewhere.
#[derive(Clone, Debug, Args)]
pub struct Import {
    /// Take this existing secret, or - to read it from stdin, where other users cannot see it
    #[arg(long, value_name = "SECRET|-", value_parser = secret)]
    pub import: Option<Secret>,
    /// Repeat an import whose outcome stayed unknown: give the id that was told, and the same secret
    #[arg(long, value_name = "UUID", requires = "import")]
    pub request_id: Option<Uuid>,
}

/// `meridian operator …`
#[derive(Clone, Debug, Subcommand)]
pub enum OperatorCommand {
    /// Give somebody a token of their own. It is printed once, alone on stdout: the cluster keeps only a hash
    ///
    /// Nobody can give more than they have: neither a higher role, nor other projects, nor a longer time.
    #[command(after_help = examples!(
        "meridian operator create ci --role publisher --project shop --expires 90d > token",
        "meridian operator create alice --role admin"
    ))]
    Create {
        /// Who it is for: the audit names them so
        name: String,
        /// What they may do
        #[arg(long, value_enum)]
        role: Role,
        /// Only in these projects; without it, in all of them and with the cluster itself
        #[arg(long = "project", value_name = "PROJECT,…", value_delimiter = ',')]
        projects: Vec<Name>,
        #[command(flatten)]
        validity: Validity,
    },
    /// List operators, without their tokens
    #[command(after_help = examples!("meridian operator list"))]
    List,
    /// End a token
    #[command(after_help = examples!("meridian operator revoke 9f86d081884c7d65"))]
    Revoke {
        /// Its id, as `operator list` shows it
        id: Name,
        #[command(flatten)]
        repeat: Repeat,
    },
    /// Make a new token in place of one, which stays valid for a while. It is printed once, alone on stdout
    #[command(after_help = examples!(
        "MERIDIAN_TOKEN=$(meridian operator rotate)",
        "meridian operator rotate 9f86d081884c7d65 --overlap 10m --expires 90d > token"
    ))]
    Rotate {
        /// Id of the token that goes, as `operator list` shows it; without it, the one that this command is given
        id: Option<Name>,
        /// How long the old one stays valid. At most 90d
        #[arg(long, value_name = "TIME", default_value = "1h", value_parser = overlap)]
        overlap: Duration,
        #[command(flatten)]
        validity: Validity,
    },
}

/// What an operator may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Role {
    /// Look: configs, releases, status
    Reader,
    /// And publish and roll back
    Publisher,
    /// And make environments, keys, limits and operators; without projects, run the cluster too
    Admin,
    /// Serve elsewhere what the cluster serves, and nothing else: for `meridian edge`
    Edge,
}

impl From<Role> for admin::Role {
    fn from(role: Role) -> Self {
        match role {
            Role::Reader => Self::Reader,
            Role::Publisher => Self::Publisher,
            Role::Admin => Self::Admin,
            Role::Edge => Self::Edge,
        }
    }
}

/// `meridian limit …`
#[derive(Clone, Debug, Subcommand)]
pub enum LimitCommand {
    /// Give a project or a key a limit of its own, on each node, from now on
    #[command(after_help = examples!(
        "meridian limit set shop --rate 500 --burst 1000",
        "meridian limit set --key 9f86d081884c7d65 --rate 0.5 --burst 10"
    ))]
    Set {
        #[command(flatten)]
        target: Target,
        /// Requests a second, on each node: 0.001 to 1000000
        #[arg(long, value_name = "N", value_parser = rate, allow_negative_numbers = true)]
        rate: f64,
        /// How many may come at once: 1 to 1000000
        #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1_000_000), allow_negative_numbers = true)]
        burst: u32,
        #[command(flatten)]
        repeat: Repeat,
    },
    /// Show the limits that projects and keys have of their own, and what counts for all others
    #[command(after_help = examples!("meridian limit show", "meridian limit show shop"))]
    Show {
        /// Only those of this project and its keys
        project: Option<Name>,
    },
    /// Take a limit away: the common one counts again
    #[command(after_help = examples!("meridian limit clear shop", "meridian limit clear --key 9f86d081884c7d65"))]
    Clear {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        repeat: Repeat,
    },
}

/// Whose limit it is.
#[derive(Clone, Debug, Args)]
#[command(group = ArgGroup::new("target").args(["project", "key"]).required(true))]
pub struct Target {
    /// A project: all of its keys together
    pub project: Option<Name>,
    /// One key, by its id
    #[arg(long, value_name = "ID")]
    pub key: Option<Name>,
}
