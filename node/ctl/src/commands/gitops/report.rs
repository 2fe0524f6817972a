//! The text of a plan. Unless it is asked for whole, it fits into the summary of a pipeline.

use std::io::{self, Write};

use serde::Serialize;

use super::diff::Excerpts;
use super::id_lists::PlannedList;
use super::overrides::Overrides;
use super::pins::{OtherPin, Stop};
use super::plan::{ChangedQuota, OnItsWay, Plan};
use super::release::{PlannedRelease, Readers};
use crate::commands::quota::describe;
use crate::text::{clean, shell_word};
use crate::view::View;

/// For each kind of remark about one environment.
const MAX_REMARKS: usize = 20;

/// For all changes of a plan. With the diffs, this stays below the 1 MiB of GitHub's summary.
const MAX_BYTES: usize = 768 << 10;

#[derive(Serialize)]
#[serde(transparent)]
pub(super) struct PlanView<'a> {
    pub(super) plan: &'a Plan,
    #[serde(skip)]
    pub(super) is_full: bool,
}

impl View for PlanView<'_> {
    fn text(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let plan = self.plan;
        self.remarks(plan.left_out.lines(), to)?;
        self.remarks(plan.creates.iter().map(|name| creation(name)).collect(), to)?;
        plan.rollouts.text(to)?;
        self.changes(now_ms, to)?;
        for limit in &plan.limits {
            writeln!(to, "{}", limit.text())?;
        }
        for release in &plan.on_its_way {
            writeln!(to, "{}", release.text())?;
        }
        self.remarks(plan.without_file.iter().map(|it| it.text()).collect(), to)?;
        self.remarks(plan.reserved.values().map(|why| format!("refused: {why}")).collect(), to)?;
        self.remarks(plan.kept_stops.clone(), to)?;
        OtherPin::write_all(&plan.other_pins, now_ms, to)?;
        self.remarks(plan.unused_over().iter().map(|name| unused_over(name)).collect(), to)?;
        self.remarks(
            plan.not_allowed.iter().map(|why| format!("not allowed: {}", clean(why))).collect(),
            to,
        )?;
        writeln!(to, "{} to change, {} as they should be", plan.count(), plan.unchanged)
    }
}

impl PlanView<'_> {
    fn changes(&self, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let Plan { changes, lists, .. } = self.plan;
        let mut text = Vec::new();
        let mut excerpts = Excerpts::default();
        let mut left_out = 0;
        let has_space = |text: &[u8]| self.is_full || text.len() < MAX_BYTES;
        for change in changes {
            if !has_space(&text) {
                left_out += 1;
                continue;
            }
            self.release(change, now_ms, &mut text)?;
            match change.diff.as_str() {
                "" if !change.needs.is_empty() => {}
                "" => writeln!(text, "(only layout or order of keys differ)")?,
                diff if self.is_full => text.write_all(diff.as_bytes())?,
                diff => excerpts.write(diff, &mut text)?,
            }
            writeln!(text)?;
        }
        for list in lists {
            if has_space(&text) { self.list(list, now_ms, &mut text)? } else { left_out += 1 }
        }
        for differing in &self.plan.schemas {
            differing.text(&mut text)?;
            if self.is_full {
                text.write_all(differing.diff.as_bytes())?
            } else {
                excerpts.write(&differing.diff, &mut text)?
            }
        }
        to.write_all(&text)?;
        if left_out > 0 {
            writeln!(to, "… and {left_out} more documents and lists: `--full` shows them")?;
        }
        Ok(())
    }

    fn release(&self, change: &PlannedRelease, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let PlannedRelease { expect_version, readers: Readers { regions, sdk_keys }, undoes, .. } = change;
        let overrides = &self.plan.overrides;
        let name = change.name();
        match (change.aborts, expect_version) {
            (Some(abort), _) => {
                let then = if abort.suffices { "" } else { ", and then publishes the file" };
                writeln!(to, "{name}: aborts the rollout of version {}{then}", abort.version)?;
            }
            (None, 0) => writeln!(to, "{name}: the first version")?,
            (None, version) => writeln!(to, "{name}: version {}, after {version}", version + 1)?,
        }
        change.descriptions.iter().try_for_each(|description| writeln!(to, "  {}", clean(description)))?;
        let keys = if *sdk_keys == 1 { "key" } else { "keys" };
        writeln!(to, "read with {sdk_keys} SDK {keys} in {}", clean(&regions.join(", ")))?;
        if let Some(stages) = &change.stages {
            writeln!(to, "follows {}", clean(stages))?;
        }
        if let Some(rollout) = &change.waits_for {
            writeln!(to, "waits for the rollout of {}", clean(rollout))?;
        }
        if let Some(why) = undoes.unpinned_revert() {
            writeln!(to, "this document was {}\n{} --again", clean(why), verb(overrides.again))?;
        }
        self.remarks(stops(&undoes.pins, overrides, now_ms).collect(), to)?;
        self.remarks(change.warnings.clone(), to)?;
        match overrides.missing(change) {
            Some(flags) => writeln!(to, "needs {flags}"),
            None if change.needs.is_empty() => Ok(()),
            None => writeln!(to, "has --accept {}", change.needs.join(",")),
        }
    }

    fn list(&self, list: &PlannedList, now_ms: u64, to: &mut dyn Write) -> io::Result<()> {
        let summary = list.summary();
        let advice = if summary.removes_most() { " (apply it with --accept removed)" } else { "" };
        writeln!(to, "{summary}{advice}")?;
        self.remarks(list.warnings.clone(), to)?;
        if list.skips_stages {
            writeln!(
                to,
                "lists are not staged: all regions get this change immediately, and an abort does not undo it"
            )?;
        }
        stops(&list.pins, &self.plan.overrides, now_ms).try_for_each(|stop| writeln!(to, "{stop}"))
    }

    fn remarks(&self, remarks: Vec<String>, to: &mut dyn Write) -> io::Result<()> {
        let shown = if self.is_full { remarks.len() } else { MAX_REMARKS };
        remarks.iter().take(shown).try_for_each(|remark| writeln!(to, "{remark}"))?;
        match remarks.len().saturating_sub(shown) {
            0 => Ok(()),
            more => writeln!(to, "… and {more} more: `--full` shows them"),
        }
    }
}

pub(super) fn unused_over(name: &str) -> String {
    format!(
        "warning: `--over {}` has no effect, because no file undoes a change of that name",
        shell_word(name)
    )
}

fn creation(name: &str) -> String {
    if name.contains('/') {
        format!("creates the environment {name} (needs an admin)")
    } else {
        format!("creates the project {name} (needs a cluster admin)")
    }
}

/// One remark for each pinned object. `--over` lifts the pins of an object, and `--again` only those of a take-back.
fn stops(pins: &[Stop], overrides: &Overrides, now_ms: u64) -> impl Iterator<Item = String> {
    Stop::lines(pins, now_ms).map(|(line, pins)| {
        let id = &pins[0].id;
        let flag = if pins.iter().any(|pin| pin.is_kill_switch) {
            "needs `meridian flag resume` first".to_owned()
        } else if pins.iter().all(|pin| pin.taken_back) && !overrides.is_over(id) {
            format!("{} --again", verb(overrides.again))
        } else {
            over(id, overrides)
        };
        format!("{line}; the file undoes that\n{flag}")
    })
}

fn over(id: &str, overrides: &Overrides) -> String {
    format!("{} --over {}", verb(overrides.is_over(id)), shell_word(id))
}

fn verb(is_given: bool) -> &'static str {
    if is_given { "has" } else { "needs" }
}

impl OnItsWay {
    pub(super) fn text(&self) -> String {
        let lacks = if self.changed_by_hand {
            "; the file is missing a manual change: see `meridian drift`"
        } else {
            ""
        };
        format!("{}/{}: on its way as {}{lacks}", self.project, self.environment, clean(&self.rollout))
    }
}

impl ChangedQuota {
    pub(super) fn text(&self) -> String {
        let now = self.now.map_or_else(|| "the common one".to_owned(), describe);
        format!("limit of {}: {}; now {now}", self.project, describe(self.directory))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use meridian_client::proto::admin::Quota;

    use super::super::release::tests::release;
    use super::*;
    use crate::view::OutputFormat;
    use crate::view::golden::{check, written};

    #[test]
    fn plan_of_any_size_fits_summary_unless_full() {
        let change = |number: usize| PlannedRelease {
            diff: "+ 1,\n".repeat(300),
            warnings: vec!["w".repeat(100); 30],
            ..release(&number.to_string(), 1)
        };
        let plan = Plan { changes: (0..1_000).map(change).collect(), ..Plan::default() };
        let text = |is_full| written(&PlanView { plan: &plan, is_full }, OutputFormat::Text);
        let bounded = text(false);
        assert!(bounded.len() < 1 << 20);
        assert!(bounded.ends_with("lists: `--full` shows them\n1000 to change, 0 as they should be\n"));
        assert!(!text(true).contains('…'));
    }

    #[test]
    fn plan_matches_golden_and_round_trips() {
        let quota = Quota { requests_per_second: 5.0, burst: 9 };
        let plan = Plan {
            cluster_id: "acme".into(),
            message: "why".into(),
            changes: vec![
                release("live", 41),
                PlannedRelease {
                    format_now: Some("statsig".into()),
                    needs: vec!["format".into()],
                    ..release("next", 7)
                },
                PlannedRelease { diff: "--- a\n+++ b\n".into(), ..release("test", 0) },
            ],
            limits: vec![ChangedQuota { project: "shop".into(), now: None, directory: quota }],
            unchanged: 7,
            ..Plan::default()
        };
        let json = concat!(
            r#"{"cluster_id":"acme","message":"why","changes":["#,
            r#"{"project":"shop","environment":"live","expect_version":41,"format":"json","format_now":null,"needs":[],"digest":"9f86","document":"[ ]","request_id":"r","readers":{"regions":["a","b"],"sdk_keys":1},"diff":"","warnings":["warning: $: odd"]},"#,
            r#"{"project":"shop","environment":"next","expect_version":7,"format":"json","format_now":"statsig","needs":["format"],"digest":"9f86","document":"[ ]","request_id":"r","readers":{"regions":["a","b"],"sdk_keys":1},"diff":"","warnings":["warning: $: odd"]},"#,
            r#"{"project":"shop","environment":"test","expect_version":0,"format":"json","format_now":null,"needs":[],"digest":"9f86","document":"[ ]","request_id":"r","readers":{"regions":["a","b"],"sdk_keys":1},"diff":"--- a\n+++ b\n","warnings":["warning: $: odd"]}],"#,
            r#""lists":[],"limits":[{"project":"shop","now":null,"directory":{"requests_per_second":5.0,"burst":9}}],"unchanged":7}"#,
        );
        check(
            &PlanView { plan: &plan, is_full: false },
            "shop/live: version 42, after 41\n\
             read with 1 SDK key in a, b\n\
             warning: $: odd\n\
             (only layout or order of keys differ)\n\
             \n\
             shop/next: version 8, after 7\n\
             read with 1 SDK key in a, b\n\
             warning: $: odd\n\
             needs --accept format\n\
             \n\
             shop/test: the first version\n\
             read with 1 SDK key in a, b\n\
             warning: $: odd\n\
             --- a\n\
             +++ b\n\
             \n\
             limit of shop: 5 requests a second, bursts of 9, on each node; now the common one\n\
             4 to change, 7 as they should be\n",
            json,
        );
        let read: Plan = serde_json::from_str(json).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), json);
    }
}
