//! Built-in documentation: help topics, man pages and shell completions.

use std::io;
use std::path::Path;

use clap::CommandFactory as _;
use clap_complete::Shell;
use meridian::http::runbooks::{self, PAGES, Page};

use crate::cli::{Cli, hide_unused_options};

/// In the order in which a new user reads them.
const TUTORIALS: [&str; 8] = [
    "first-flag.md",
    "concepts.md",
    "connect.md",
    "manage-flags.md",
    "stop.md",
    "rollouts.md",
    "ship-from-git.md",
    "first-cluster.md",
];

/// The parts of `meridian help topics`, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    Tutorials,
    Tasks,
    Guides,
    Operations,
    Reference,
    Alerts,
}

impl Part {
    /// Returns `None` for a page about the code. The list omits it, and a link to it still opens.
    fn of(page: &Page) -> Option<Self> {
        match (page.directory, page.name) {
            (_, name) if TUTORIALS.contains(&name) => Some(Self::Tutorials),
            ("tasks", _) | (_, "from-unleash-edge.md" | "upgrading.md") => Some(Self::Tasks),
            ("guide", _) | (_, "faq.md") => Some(Self::Guides),
            ("operations", _) | (_, "chaos.md" | "releases.md") => Some(Self::Operations),
            ("reference", _) | (_, "limitations.md" | "performance.md") => Some(Self::Reference),
            ("operations/alerts", _) => Some(Self::Alerts),
            _ => None,
        }
    }
}

/// Returns the argument of `meridian help TOPIC`, unless it names a command.
///
/// Runs before clap, because replacing clap's `help` would also remove it from every subcommand.
pub(crate) fn requested_topic() -> Option<String> {
    let [_, command, topic] = std::env::args_os().collect::<Vec<_>>().try_into().ok()?;
    let is_topic = command == "help" && topic != "help" && Cli::command().find_subcommand(&topic).is_none();
    is_topic.then(|| topic.to_string_lossy().into_owned())
}

/// Finds a page by its name, or by a link such as `docs/operations/doctor.md#disk`.
pub(crate) fn page(topic: &str) -> Option<&'static str> {
    let (path, anchor) = topic.split_once('#').unwrap_or((topic, ""));
    let text = runbooks::find(path)?.text;
    // A node of another version may link to a section that this version lacks.
    Some(section(text, anchor).unwrap_or(text))
}

/// Returns the text from the heading with this anchor to the next second-level heading.
fn section<'a>(page: &'a str, anchor: &str) -> Option<&'a str> {
    let letters = |text: &str| text.replace(|c: char| !c.is_alphanumeric(), "").to_lowercase();
    let mut sections = page.match_indices("\n##").map(|(start, _)| &page[start + 1..]);
    sections.find(|text| text.lines().next().map(letters) == Some(letters(anchor)))?.split("\n## ").next()
}

pub(crate) fn topics() -> String {
    let mut pages: Vec<_> = PAGES.iter().filter_map(|page| Some((Part::of(page)?, page))).collect();
    pages.sort_by_key(|(part, page)| (*part, TUTORIALS.iter().position(|name| *name == page.name)));
    let mut list = "Topics for `meridian help TOPIC`".to_owned();
    for part in pages.chunk_by(|a, b| a.0 == b.0) {
        list += &format!("\n\n{:?}:", part[0].0);
        for (_, Page { name, text, .. }) in part {
            let title = text.lines().next().unwrap_or_default().trim_start_matches(['#', ' ']);
            list += &format!("\n  {name:32}  {title}");
        }
    }
    list
}

pub(crate) fn completions(shell: Shell) -> String {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "meridian", &mut script);
    String::from_utf8(script).expect("a script is text, as the help in it is")
}

/// Writes `meridian.1`, and `meridian-COMMAND.1` for each command.
pub(crate) fn write_pages(directory: &Path) -> io::Result<()> {
    clap_mangen::generate_to(hide_unused_options(Cli::command()), directory)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use clap::ValueEnum as _;

    use super::*;

    #[test]
    fn topics_begin_with_tutorials_and_tasks() {
        let topics = topics();
        let parts: Vec<_> =
            topics.split("\n\n").skip(1).map(|part| part.split_once(":\n").unwrap()).collect();
        let titles: Vec<_> = parts.iter().map(|(title, _)| *title).collect();
        assert_eq!(titles, ["Tutorials", "Tasks", "Guides", "Operations", "Reference", "Alerts"]);
        let tutorials = parts[0].1.lines().filter_map(|line| line.split_whitespace().next());
        assert_eq!(tutorials.collect::<Vec<_>>(), TUTORIALS);
        assert!(parts[1].1.contains("restore-a-backup.md") && parts[3].1.contains("releases.md"), "{topics}");
        assert!(parts[4].1.contains("errors.md") && !topics.contains("ARCHITECTURE.md"), "{topics}");
    }

    /// Of two pages with one name, only the first could be opened.
    #[test]
    fn each_page_is_found_by_its_name() {
        for Page { directory, name, text, .. } in PAGES {
            assert!(page(name) == Some(*text), "{directory}/{name} needs a name of its own");
        }
    }

    #[test]
    fn links_between_pages_open() {
        let mut links = 0;
        for Page { name, text, .. } in PAGES {
            for (link, _) in text.split("](").skip(1).filter_map(|rest| rest.split_once(')')) {
                let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
                let path = if path.is_empty() { *name } else { path };
                let is_left_out = ["README.md", "proof/", "://"].iter().any(|part| path.contains(*part));
                if path.ends_with(".md") && !is_left_out {
                    let target = page(path).unwrap_or_else(|| panic!("{name}: {link} is not built in"));
                    let has_section = anchor.is_empty() || section(target, anchor).is_some();
                    assert!(has_section, "{name}: {link} names no heading");
                    links += 1;
                }
            }
        }
        assert!(links > 500, "the links were not found");
    }

    #[test]
    fn completions_include_commands_of_all_crates() {
        for shell in Shell::value_variants() {
            let script = completions(*shell);
            assert!(script.contains("check-config") && script.contains("rollback"), "{shell}");
        }
    }

    /// Programs read the first line.
    #[test]
    fn version_starts_with_release() {
        let version = Cli::command().render_long_version();
        let release = concat!("meridian ", env!("CARGO_PKG_VERSION"), "\ncommit ");
        let state = format!("state {},", meridian_proto::formats::STATE);
        assert!(version.starts_with(release) && version.contains(&state), "{version}");
    }

    #[test]
    fn man_pages_cover_visible_commands() {
        let directory = tempfile::tempdir().unwrap();
        write_pages(directory.path()).unwrap();
        let page = |name: &str| std::fs::read_to_string(directory.path().join(name)).unwrap();
        assert!(page("meridian.1").contains("meridian\\-serve(1)"));
        assert!(page("meridian-member-promote.1").contains(".TH"));
        assert!(!directory.path().join("meridian-man.1").exists(), "hidden commands have none");
    }
}
