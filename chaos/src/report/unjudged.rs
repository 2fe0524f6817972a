//! The reports of a run that has no history to judge.

use std::path::Path;

use serde::Serialize;

use super::html::escape;
use super::{Files, junit, markdown};

#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct Unjudged<'a> {
    pub(crate) scenario: &'a str,
    pub(crate) verdict: Cause,
    pub(crate) why: &'a str,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Cause {
    /// This machine cannot run the scenario.
    Skipped,
    /// The command or the scenario is wrong.
    Refused,
    /// The run did not reach its end.
    Inconclusive,
}

impl Unjudged<'_> {
    pub(crate) fn write(&self, dir: &Path) -> anyhow::Result<()> {
        const SENTENCE: &str = "No promise was judged. This is not a pass.";
        let word = match self.verdict {
            Cause::Skipped => "SKIPPED",
            Cause::Refused => "REFUSED",
            Cause::Inconclusive => "INCONCLUSIVE",
        };
        let html = format!(
            r#"<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<title>{word}: {}</title>
<style>
{}</style>
</head>
<body>
<header class="inconclusive">
<h1>{word}</h1>
<p>{SENTENCE}</p>
<pre>{}</pre>
</header>
</body>
</html>
"#,
            escape(self.scenario),
            include_str!("style.css"),
            escape(self.why)
        );
        let markdown = format!(
            "## {word}: {}\n\n{SENTENCE}\n\n{}",
            markdown::escape(self.scenario),
            markdown::block(self.why)
        );
        let junit = junit::of_unjudged(self.scenario, self.why);
        Files { json: serde_json::to_string(self)?, html, junit, markdown, timeline: None }.write(dir)
    }
}
