//! The daemon: the only place where all parts meet.
//!
//! | module | subject |
//! |---|---|
//! | [`config`] | what the daemon is told |
//! | [`serve`], [`supervisor`] | composition: what starts and stops in which order, and who watches |
//! | [`listener`] | how connections come in, and whose do not |
//! | [`grpc`], [`http`] | what is answered on them |
//! | [`admission`] | how much is let in, and what is refused |
//! | [`tls`] | what is shown to the other end, and how it is renewed |
//! | [`auth`], [`token`], [`render`] | who is asking, and what they are shown |
//! | [`access`], `watch` | what readers are served from, and how they are told what is new |
//! | [`stamp`], [`demand`] | what an answer rests on, and what a reader wants proved |
//! | [`service`] | whether this node is in service, and how it lets go of its streams |
//! | [`slo`] | how its readers fared |
//! | [`events`] | what happens in each project |
//! | [`health`], [`metrics`], [`telemetry`], [`systemd`] | what the node says about itself |
//! | [`doctor`] | what an operator should do about a cluster, or about a node that does not start |
//! | [`edge`] | how an edge gets what it serves |
//! | [`backup`], [`restore`], [`recover`] | copies of the whole, and life after a loss |
//! | [`bundle`] | configs in signed files |
//! | [`init`], [`cert`] | the files of a new cluster, and its certificates |
//! | [`interface`] | all that programs may rest on |
//! | [`dev`] | a whole cluster on one machine |
//! | [`bench`] | measures a cluster from outside |

#![forbid(unsafe_code)]

pub mod admission;
pub mod auth;
pub mod backup;
pub mod commands;
pub mod config;
pub mod events;
pub mod grpc;
pub mod http;
pub mod lifecycle;
pub mod listener;
pub mod observability;
pub mod reads;
pub mod render;
pub mod server;
pub mod tls;

fn millis(duration: std::time::Duration) -> u64 {
    duration.as_millis().try_into().unwrap_or(u64::MAX)
}
