//! `meridian flag unused`: the flags that may be ready for a clean-up.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use meridian_api::views::{FlagUse, UseVerdict};
use meridian_client::Client;
use meridian_client::proto::admin_v2::DescribeUseRequest;
use serde::Serialize;

use crate::error::CommandError;
use crate::flags::{self, or_empty};
use crate::names::EnvironmentName;
use crate::output::{Exit, Output};
use crate::table::{Column, write_table};
use crate::text::{age, clean, millis, span};
use crate::view::View;

const SHORT_PERIOD: Duration = Duration::from_hours(6);

#[derive(Clone, Debug, Args)]
pub struct Unused {
    /// The environment
    #[arg(value_name = "PROJECT/ENV")]
    environment: EnvironmentName,
    /// The period, which ends now
    #[arg(long = "for", value_name = "TIME", default_value = "30d", value_parser = flags::period)]
    period: Duration,
}

#[derive(Serialize)]
struct Report {
    period_ms: u64,
    flags: Vec<FlagUse>,
}

const COLUMNS: [Column<FlagUse>; 4] = [
    ("FLAG", |flag, _| flag.id.clone()),
    ("VERDICT", |flag, _| words(flag.verdict).to_owned()),
    ("LAST USE", |flag, now_ms| or_empty(flag.last_used_ms.map(|time_ms| age(now_ms, time_ms)))),
    ("WHY", |flag, _| flag.why.clone()),
];

pub(super) async fn run(
    client: &Client,
    Unused { environment: at, period }: Unused,
    output: Output,
) -> Result<(), Exit> {
    let mut request = DescribeUseRequest::default();
    (request.project, request.environment) = at.parts();
    request.period_ms = millis(period);
    let mut flags = Vec::new();
    let mut has_short_history = false;
    loop {
        let page = client
            .describe_use(request.clone())
            .await
            .map_err(|error| CommandError::from(error).hint_if_missing(&at))?;
        request.after = or_empty(page.flags.last().map(|flag| &flag.id));
        has_short_history |= page.has_short_history;
        flags.extend(page.flags.into_iter().map(FlagUse::from));
        if !page.more {
            break;
        }
    }
    if has_short_history {
        output.note("the kept versions cover only a part of the period, so more flags may have given everybody one value");
    }
    if period < SHORT_PERIOD {
        output.note("the record is exact only to about half an hour, which counts as a part of the period");
    }
    flags.sort_by_key(|flag| flag.verdict);
    output.show(&Report { period_ms: request.period_ms, flags })
}

fn words(verdict: UseVerdict) -> &'static str {
    match verdict {
        UseVerdict::NotSeen => "not seen",
        UseVerdict::MaybeInPages => "maybe in pages",
        UseVerdict::NoEvidence => "no evidence",
        UseVerdict::Used => "used",
    }
}

impl View for Report {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        write_table(&COLUMNS, &self.flags, now_ms, to)?;
        let mut steady =
            self.flags.iter().filter_map(|flag| Some((&flag.id, flag.only_value.as_ref()?))).peekable();
        if steady.peek().is_some() {
            writeln!(to, "\nThese flags have given all users one value for {}:", span(self.period_ms))?;
        }
        steady.try_for_each(|(id, value)| writeln!(to, "  {}: {}", clean(id), clean(value)))
    }
}
