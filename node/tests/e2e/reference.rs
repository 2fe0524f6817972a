//! Checks the documentation against the program. `just reference` rewrites `docs/reference` instead.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;
use std::{env, fs};

use meridian_serve::config::schema::{self, SettingSchema, Unset};

use crate::support::{Behavior, Cluster, Collector, ManualCluster, http_get, meridian, meridian_with};

mod permissions;

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs");

/// The cells of a table row. The first one is its key.
type Row = Vec<String>;

fn read(page: &str) -> String {
    fs::read_to_string(format!("{DOCS}/{page}")).unwrap()
}

fn check_page(page: &str, expected: &str) {
    if env::var_os("UPDATE_REFERENCE").is_some() {
        fs::write(format!("{DOCS}/{page}"), expected).unwrap();
    }
    let actual = read(page);
    let difference = actual.lines().zip(expected.lines()).find(|(actual, expected)| actual != expected);
    assert!(actual == expected, "docs/{page} is stale: run `just reference`\n{difference:#?}");
}

fn parse_rows(text: &str) -> BTreeMap<String, Row> {
    let lines = text.lines().filter(|line| line.starts_with("| `"));
    let rows = lines.map(|line| line[2..line.len() - 2].split(" | ").map(str::to_owned).collect::<Row>());
    rows.map(|row| (row[0].clone(), row)).collect()
}

/// Replaces the rows of the page's first tables. Cells that the program does not supply keep their text.
fn check_tables<const N: usize>(page: &str, tables: [Vec<Row>; N]) {
    let mut blocks = read(page).trim_end().split("\n\n").map(str::to_owned).collect::<Vec<_>>();
    let mut old_tables = blocks.iter_mut().filter(|block| block.starts_with('|'));
    for rows in tables {
        let block = old_tables.next().expect("the page has a heading row for each table");
        let old = parse_rows(block);
        let mut lines = block.lines().take(2).map(str::to_owned).collect::<Vec<_>>();
        for mut row in rows {
            row.extend(old.get(&row[0]).into_iter().flatten().skip(row.len()).cloned());
            row.resize(lines[1].matches("---").count(), "?".to_owned());
            lines.push(format!("| {} |", row.join(" | ")));
        }
        *block = lines.join("\n");
    }
    check_page(page, &(blocks.join("\n\n") + "\n"));
    assert!(!read(page).contains("| ? |"), "docs/{page} has new rows: replace each `?` with a description");
}

/// The lines of `meridian interface` that have this prefix, without it.
fn interface(prefix: &str) -> impl Iterator<Item = &'static str> {
    static TEXT: LazyLock<String> = LazyLock::new(|| meridian(&["interface"]).ok());
    TEXT.lines().filter_map(move |line| line.strip_prefix(prefix))
}

#[test]
fn configuration_page_is_current() {
    let row = |SettingSchema { key, takes, unset, .. }: &SettingSchema| {
        let default = match unset {
            Unset::Required => "required".to_owned(),
            Unset::Absent => "none".to_owned(),
            Unset::Default(value) => format!("`{value}`"),
        };
        let values = match (&takes.from, &takes.to) {
            (Some(from), Some(to)) => format!("{from} to {to}"),
            _ if takes.among.is_empty() => takes.kind.replace("truth", "boolean"),
            _ => takes.among.join(", "),
        };
        vec![format!("`{key}`"), default, values]
    };
    let (nodes, edges) = (schema::of_nodes(), schema::of_edges());
    let common = nodes.iter().filter(|it| edges.contains(it)).map(row).collect();
    let only = |own: &[SettingSchema], other: &[SettingSchema]| {
        own.iter().filter(|it| !other.contains(it)).map(row).collect()
    };
    let renamed = |it: &SettingSchema| Some(vec![format!("`{}`", it.alias()?.key), format!("`{}`", it.key)]);
    let renamed = nodes.iter().filter_map(renamed).collect();
    check_tables("reference/configuration.md", [common, only(&nodes, &edges), only(&edges, &nodes), renamed]);
}

#[test]
fn errors_page_is_current() {
    let exits = meridian_ctl::error_codes().map(|(name, exit)| vec![format!("`{name}`"), exit.to_string()]);
    let names = |prefix| interface(prefix).map(|name| vec![format!("`{name}`")]).collect();
    let tables = [exits.collect(), names("refusal "), names("error info "), names("finding ")];
    check_tables("reference/errors.md", tables);
}

/// The options in a command's help, each with its description.
fn options(help: &str) -> Vec<String> {
    let lines: Vec<_> = help.lines().collect();
    let blocks = lines.chunk_by(|_, next| next.is_empty() || next.starts_with("          "));
    let blocks = blocks.map(|block| block.join("\n").trim_end().to_owned());
    blocks.filter(|block| block.trim_start().starts_with('-')).collect()
}

#[test]
fn commands_page_is_current() {
    let help = |command: &str| {
        let line = ["help"].into_iter().chain(command.split_whitespace()).collect::<Vec<_>>();
        let text = meridian_with(&[("COLUMNS", "110")], &line).ok();
        text.lines().map(str::trim_end).collect::<Vec<_>>().join("\n")
    };
    let root = help("");
    // Every command repeats these parts, which the page has once.
    let whoami = help("whoami");
    let output = &whoami[whoami.find("  -o, --output").unwrap()..whoami.find("  -h, --help").unwrap()];
    let hint = &whoami[whoami.find("\n\nConnection options").unwrap()..];
    let exit_codes = &whoami[whoami.find("\n\nExit codes").unwrap()..whoami.len() - hint.len()];
    let commands = interface("command ")
        .filter(|line| !line.starts_with('-') && !line.contains(" -") && !line.contains(['<', '(']))
        // These are second names of `flag` and `limit`.
        .filter(|line| !matches!(line.split(' ').next(), Some("object" | "quota")));
    let helps: Vec<_> = commands
        .map(|it| (it, help(it).replace(hint, "").replace(exit_codes, "").replace(output, "")))
        .collect();
    let mut uses = BTreeMap::<String, usize>::new();
    for option in helps.iter().flat_map(|(_, help)| options(help)) {
        *uses.entry(option).or_default() += 1;
    }
    let shared: Vec<_> =
        uses.into_iter().filter(|(_, count)| *count >= 20).map(|(option, _)| option).collect();
    let mut page = format!(
        "# Commands\n\n`just reference` generates this page from `--help`. Every command also takes the options \
         of `meridian` itself, and the [exit codes](errors.md#exit-codes) are the same unless a command \
         lists its own. An option without a description is a [shared one](#shared-options).\n\n\
         ```text\n{root}\n```\n\n## Shared options\n\n```text\n{}\n```\n",
        shared.join("\n\n")
    );
    for (command, help) in &helps {
        let mut text = help.clone();
        for option in options(help).iter().filter(|option| shared.contains(option)) {
            let name = option.lines().next().unwrap();
            text = text.replace(option, name);
        }
        page += &format!("\n## meridian {command}\n\n```text\n{text}\n```\n");
    }
    check_page("reference/commands.md", &page);
}

/// The metrics pages of an edge, a node with TLS, and a cluster with all exporters.
static METRICS: LazyLock<String> = LazyLock::new(|| {
    let (collector, backups) = (Collector::start(Behavior::Accepts), tempfile::tempdir().unwrap());
    let url = format!("http://{}", collector.address);
    let cluster = ManualCluster::new(3).start_with(&[
        ("MERIDIAN_TELEMETRY__OTLP_URL", &url),
        ("MERIDIAN_METRICS__OTLP_URL", &url),
        ("MERIDIAN_EVENTS__SINK_URL", &url),
        ("MERIDIAN_BACKUP__URL", &format!("file://{}", backups.path().display())),
    ]);
    cluster.seed_release("1");
    let token = cluster.meridian(&["operator", "create", "edge", "--role", "edge"]).ok();
    let mut edge = cluster.edge(0, &cluster.endpoints(), token.trim());
    edge.start_ready();
    http_get(&edge.listen.http.to_string(), "/v1/projects/shop/environments/live/config").unwrap();
    let encrypted = Cluster::start(&["--regions", "solo", "--tls", "server"]);
    let pages = [edge.http("/metrics"), http_get(&encrypted.admin["solo"], "/metrics")];
    let pages = pages.into_iter().chain(cluster.nodes.iter().map(|node| node.http("/metrics")));
    let has_unique_names = |page: &String| {
        let mut names = BTreeSet::new();
        for line in page.lines().filter(|line| line.starts_with("# TYPE ")) {
            assert!(names.insert(line.split(' ').nth(2)), "registered twice: {line}");
        }
    };
    pages.map(|page| page.unwrap().1).inspect(has_unique_names).collect()
});

#[test]
fn metrics_page_is_current() {
    // Starts from the page, because some metrics and labels appear only after the event that they count.
    let mut rows = parse_rows(&read("reference/metrics.md"));
    for family in METRICS.split("# HELP ").skip(1) {
        let mut lines = family.lines();
        let (name, help) = lines.next().unwrap().split_once(' ').unwrap();
        let kind = lines.next().unwrap().rsplit(' ').next().unwrap();
        let key = format!("`{name}`");
        let pairs = lines.filter_map(|line| line.split_once('{')).flat_map(|(_, labels)| labels.split(','));
        let mut labels = pairs.filter_map(|pair| Some(pair.split_once('=')?.0)).collect::<BTreeSet<_>>();
        labels.extend(rows.get(&key).into_iter().flat_map(|row| row[2].split_terminator(", ")));
        labels.remove("le");
        let row = [&key, kind, &Vec::from_iter(labels).join(", "), help].map(str::to_owned);
        rows.insert(key, row.into());
    }
    check_tables("reference/metrics.md", [rows.into_values().collect()]);
}

#[test]
fn dashboard_queries_only_exported_metrics() {
    let dashboard = read("operations/dashboard.json");
    serde_json::from_str::<serde_json::Value>(&dashboard).unwrap();
    let words = dashboard.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let names =
        words.filter(|it| it.starts_with("meridian_") || it.starts_with("process_")).collect::<BTreeSet<_>>();
    assert!(names.len() > 20, "{names:?}");
    for name in names {
        let mut families = ["", "_bucket", "_sum", "_count"].iter().filter_map(|end| name.strip_suffix(end));
        assert!(families.any(|it| METRICS.contains(&format!("# TYPE {it} "))), "no node exports {name}");
    }
}

#[test]
fn help_prints_pages_sections_and_commands() {
    let help = |topic| meridian(&["help", topic]);
    for topic in ["quorum-lost", "quorum-lost.md#gone", "docs/operations/quorum-lost.md"] {
        assert_eq!(help(topic).ok(), read("operations/quorum-lost.md"));
    }
    for topic in ["meridianstale", "docs/operations/alerts/MeridianStale.md"] {
        assert_eq!(help(topic).ok(), read("operations/alerts/MeridianStale.md"));
    }
    assert!(help("errors").ok().contains("## Exit codes"));
    assert!(help("docs/reference/metrics.md").ok().contains("| name | type | labels | meaning |"));
    let section = help("docs/operations/doctor.md#disk").ok();
    assert!(section.lines().next().unwrap().ends_with("# Disk") && !section.contains("\n## "), "{section}");
    assert!(help("doctor").ok().contains("Usage: meridian doctor"));
    assert!(meridian(&["member", "help", "add"]).ok().contains("Usage: meridian member add"));
    help("unknown").fails(2, &["\"unknown\"", "MeridianStale.md", &help("topics").ok()]);
}
