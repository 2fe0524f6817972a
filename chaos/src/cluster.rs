//! Node processes and their configuration.

pub(crate) mod config;
mod node;

pub(crate) use node::{Ended, Node};
