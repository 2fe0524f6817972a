//! The clients and nodes that do not have a version yet.

use std::io::{self, Write};

use meridian_client::proto::admin::rollout_progress;
use serde::Serialize;

use crate::table::{Column, write_table};

#[derive(Serialize)]
pub(crate) struct Laggard {
    name: String,
    region: String,
    key: String,
    version: u64,
    why: String,
}

const LAGGARD_COLUMNS: &[Column<Laggard>] = &[
    ("LAGGARD", |it, _| it.name.clone()),
    ("REGION", |it, _| it.region.clone()),
    ("KEY", |it, _| it.key.clone()),
    ("HAS", |it, _| if it.version == 0 { "-".to_owned() } else { it.version.to_string() }),
    ("WHY", |it, _| it.why.clone()),
];

impl From<rollout_progress::Laggard> for Laggard {
    fn from(
        rollout_progress::Laggard { name, region, key, version, why }: rollout_progress::Laggard,
    ) -> Self {
        Self { name, region, key, version, why }
    }
}

impl Laggard {
    pub(crate) fn write_all(laggards: &[Self], now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        write_table(LAGGARD_COLUMNS, laggards, now_ms, to)
    }
}
