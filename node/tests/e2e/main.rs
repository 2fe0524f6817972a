//! End-to-end tests of the `meridian` binary, with real processes, disks and loopback ports.
//!
//! They take too long for the default suite, so run them with `cargo test --workspace --test e2e`. CI always does.
//! Each command is tested once, here or in `tests/journeys`. Rules are tested in `replication`, and status codes in
//! `tests/services`.
//!
//! All tests are in one program, because each test program links the whole daemon. They run in parallel, and some
//! share a cluster. Those of [`wall_clock`] run alone.

#![allow(clippy::unwrap_used)]
#![allow(clippy::print_stdout)] // measurements, shown with --nocapture

mod activity;
mod admin_routes;
mod agent;
mod approvals;
mod audit;
mod authored;
mod bad_input;
mod bench;
mod canary;
mod catch_up;
mod client_count;
mod clock;
mod colleagues;
mod collected;
mod command_line;
mod contexts;
mod credentials;
mod cross_region;
mod deleting;
mod descriptions;
mod dev;
mod disks;
mod doctor;
mod drills;
mod edge;
mod encodings;
mod evaluation;
mod event_delivery;
mod exposure;
mod failover;
mod flag_rollback;
mod flags;
mod follow;
mod gitops;
mod gitops_pins;
mod gitops_rollouts;
mod gitops_wait;
mod growing;
mod health;
mod hints;
mod history;
mod hostile;
mod hung_output;
mod id_lists;
mod imports;
mod init;
mod large;
mod late_nodes;
mod launches;
mod lost_node;
mod members;
mod memory;
mod messages;
mod mirrors;
mod mitigations;
mod objects;
mod overwriting;
mod pins;
mod promotion;
mod publish_checks;
mod queue;
mod ramps;
mod reconcile;
mod recovery;
mod reference;
mod regions;
mod released;
mod reload;
mod removals;
mod renewed_keys;
mod reports;
mod restart;
mod restore;
mod resumes;
mod rollout_checks;
mod rollout_guards;
mod rollouts;
mod safe_defaults;
mod schedules;
mod schemas;
mod scopes;
mod scripted_nodes;
mod secrets;
mod settings;
mod shares;
mod sign_in;
mod staleness;
mod statsig;
mod statsig_clients;
mod status;
mod stop_rule;
mod stops;
mod stream_deadlines;
#[path = "../support/mod.rs"]
mod support;
mod systemd;
mod text;
mod traces;
mod traffic;
mod unleash;
mod unsettled;
mod unused;
mod upgrades;
mod waits;
mod wall_clock;
