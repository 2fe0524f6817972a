//! What a wait is for.

use std::fmt;
use std::str::FromStr;

use meridian_client::proto::admin_v2::{self, DescribeRolloutsRequest};

const MILLION: u32 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    Stage,
    Regions,
    Clients { per_million: u32 },
    Done,
}

impl FromStr for Goal {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let percent =
            text.strip_prefix("clients:").and_then(|share| share.strip_suffix('%')?.parse::<f64>().ok());
        match (text, percent) {
            ("stage", _) => Ok(Self::Stage),
            ("regions", _) => Ok(Self::Regions),
            ("done", _) => Ok(Self::Done),
            (_, Some(percent @ 0.0..=100.0)) => {
                Ok(Self::Clients { per_million: (percent * 1e4).round() as u32 })
            }
            _ => Err("write stage, regions, done, or a percentage of the clients up to 100%: clients:99%"),
        }
    }
}

/// As `--until` takes it.
impl fmt::Display for Goal {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Stage => to.write_str("stage"),
            Self::Regions => to.write_str("regions"),
            Self::Clients { per_million } => write!(to, "clients:{}%", f64::from(per_million) / 1e4),
            Self::Done => to.write_str("done"),
        }
    }
}

impl Goal {
    pub(super) fn is_for_all_clients(self) -> bool {
        self == Self::Clients { per_million: MILLION }
    }

    pub(super) fn add_to(self, request: &mut DescribeRolloutsRequest) {
        request.set_goal(match self {
            Self::Stage => admin_v2::Goal::FirstStage,
            Self::Regions => admin_v2::Goal::Regions,
            Self::Clients { .. } => admin_v2::Goal::Clients,
            Self::Done => admin_v2::Goal::Done,
        });
        if let Self::Clients { per_million } = self {
            request.clients_per_million = per_million;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn goal_is_shown_as_it_is_typed() {
        for goal in ["stage", "regions", "done", "clients:100%", "clients:99.9%", "clients:0.0001%"] {
            assert_eq!(goal.parse::<Goal>().map(|goal| goal.to_string()).as_deref(), Ok(goal));
        }
    }

    #[test]
    fn malformed_goal_is_refused() {
        for goal in ["", "all", "clients", "clients:99", "clients:101%", "clients:-1%", "clients:NaN%"] {
            assert!(goal.parse::<Goal>().is_err(), "{goal}");
        }
    }
}
