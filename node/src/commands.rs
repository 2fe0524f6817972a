//! The subcommands that need the code of a node. `meridian-ctl` has the ones that only call a cluster.

pub mod agent;
pub mod audit;
pub mod backup;
pub mod bench;
pub mod bundle;
pub mod cert;
mod continuation;
pub mod dev;
pub mod doctor;
pub mod health;
pub mod init;
pub mod interface;
pub mod recover;
pub mod restore;
pub mod token;
