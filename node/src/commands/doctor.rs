//! `meridian doctor --config`: diagnoses a stopped node from its configuration and its machine.
//!
//! A running cluster diagnoses itself, and `meridian doctor` without `--config` only fetches the result.

use meridian_proto::admin::Diagnosis;
use meridian_replication::offline::recovery::retired_by;
use meridian_serve::config::{self, Config, Loaded, Sources};
use meridian_serve::observability::diagnosis::{Subject, sort_by_severity};
use meridian_serve::observability::host_checks::{NodeFacts, diagnose};
use meridian_serve::observability::host_status::{self, Measured};

use crate::server;

pub mod permissions;

/// Returns diagnoses, most urgent first. An invalid configuration yields only its problems.
pub fn examine(sources: Sources) -> Vec<Diagnosis> {
    let Loaded { config, warnings, .. } = match config::load(sources) {
        Ok(loaded) => loaded,
        Err(invalid) => {
            let problems = invalid.problems.iter();
            let told = |problem: &config::Problem| {
                Subject::Configuration
                    .needs_human(problem.to_string(), "correct it: no node starts with this configuration")
            };
            return problems.map(told).collect();
        }
    };
    let Measured { mut vitals, certificate_lives_ms } = host_status::before_start(&config);
    // The host checks below report expiring certificates.
    let is_judged = |warning: &String| vitals.certificates.iter().any(|it| warning.starts_with(&it.setting));
    let warnings = warnings.into_iter().filter(|warning| !is_judged(warning)).collect();
    // Includes the warnings about joining, which a running member leaves out.
    vitals.configuration_warnings = warnings;
    let mut diagnoses = vec![listeners(&config), permissions::diagnose(&config)];
    diagnoses.extend(retirement(&config));
    let told = NodeFacts {
        who: "this machine".to_owned(),
        votes: false,
        vitals: &vitals,
        certificate_lives_ms: &certificate_lives_ms,
    };
    diagnoses.extend(diagnose(&[told], meridian_serve::now_ms()));
    sort_by_severity(&mut diagnoses);
    diagnoses
}

fn retirement(config: &Config) -> Option<Diagnosis> {
    let recovered_id = retired_by(&config.data_dir)?;
    Some(Subject::Leader.needs_human(
        format!("this node is retired, because the cluster was recovered from node {recovered_id}"),
        "keep data_dir, and list the changes that only it has with `meridian recover changes`",
    ))
}

/// Binds and releases each listen address.
fn listeners(config: &Config) -> Diagnosis {
    let taken = config.listen.by_key().into_iter().filter_map(|(key, address)| {
        let error = meridian_serve::listener::bind(address).err()?;
        Some(format!("{:#}", server::cannot_listen(key, address, error)))
    });
    let taken: Vec<String> = taken.collect();
    match taken.as_slice() {
        [] => Subject::Listeners.ok("all addresses are free"),
        some => Subject::Listeners.needs_human(
            some.join("; "),
            "if this node holds them, it is running: use `meridian doctor` without --config",
        ),
    }
}
