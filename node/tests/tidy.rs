//! Checks of the source tree: module layering, and the names and paths that the docs mention.

#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use meridian_model::Format;

const CRATES: [&str; 5] = ["chaos", "node", "proto", "ratelimit", "replication"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap()
}

/// The paths and texts of the files below `path` whose names end in `suffix`.
fn files(path: impl AsRef<Path>, suffix: &str) -> Vec<(PathBuf, String)> {
    let path = root().join(path);
    let name = path.file_name().unwrap().to_string_lossy();
    if name.starts_with('.') || ["target", "node_modules", "generated"].contains(&&*name) {
        Vec::new()
    } else if path.is_dir() {
        fs::read_dir(&path).unwrap().flat_map(|entry| files(entry.unwrap().path(), suffix)).collect()
    } else if name.ends_with(suffix) {
        vec![(path.clone(), fs::read_to_string(&path).unwrap())]
    } else {
        Vec::new()
    }
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// The source without comments and without its inline test module.
fn code(source: &str) -> String {
    let source = source.split("\nmod tests {").next().unwrap();
    let source = source.split("\npub(super) mod tests {").next().unwrap();
    source.lines().flat_map(|line| [line.split("//").next().unwrap(), "\n"]).collect()
}

/// The first segments of the use tree at the start of `text`: `a` and `c` for `{a::{b}, c}`.
fn first_segments(text: &str) -> Vec<&str> {
    let (mut segments, mut depth) = (Vec::from_iter(words(text).next()), 0);
    for (offset, c) in text.char_indices() {
        depth += i32::from(c == '{') - i32::from(c == '}');
        if depth == 0 {
            break;
        }
        if depth == 1 && c == ',' && !text[offset + 1..].trim_start().starts_with('}') {
            segments.extend(words(&text[offset..]).next());
        }
    }
    segments
}

/// Pairs of importing and imported top-level modules. Follows the re-exports of the root and skips tests.
fn imports(src: &str) -> BTreeSet<(String, String)> {
    let src = root().join(src);
    let module = src.file_name().unwrap().to_str().unwrap();
    let (lib, prefix) = match module {
        "src" => (src.join("lib.rs"), "crate::".to_owned()),
        _ => (src.with_extension("rs"), format!("crate::{module}::")),
    };
    let lib = code(&fs::read_to_string(lib).unwrap());
    let mut exporters = BTreeMap::new();
    for export in lib.split(';').filter_map(|item| Some(item.split_once("use ")?.1)) {
        let mut names = words(export).filter(|word| !["crate", "self"].contains(word));
        let module = names.next().unwrap();
        exporters.extend(names.map(|name| (name, module)));
    }
    let mut imports = BTreeSet::new();
    for (path, source) in files(&src, ".rs") {
        let path = path.strip_prefix(&src).unwrap().with_extension("");
        let path: Vec<_> = path.iter().map(|part| part.to_str().unwrap()).collect();
        if path.iter().any(|part| ["test", "tests", "testing"].iter().any(|end| part.ends_with(end))) {
            continue;
        }
        let code = code(&source).replace(&"super::".repeat(path.len()), &prefix);
        for name in code.split(&prefix).skip(1).flat_map(first_segments) {
            let is_module = lib.contains(&format!("mod {name};"));
            let module = if is_module { &name } else { exporters.get(name).unwrap_or(&name) };
            imports.insert((path[0].to_owned(), (*module).to_owned()));
        }
    }
    imports.retain(|(from, to)| from != to);
    imports
}

#[test]
fn top_level_modules_have_no_import_cycle() {
    for src in
        ["node/flags/src", "node/serve/src", "node/control/src", "node/control/src/writes", "replication/src"]
    {
        let mut imports = imports(src);
        assert!(imports.len() > 10, "the imports of {src} were not found");
        // An import on a cycle has both a predecessor and a successor.
        for _ in 0..imports.len() {
            let (importing, imported): (BTreeSet<_>, BTreeSet<_>) = imports.iter().cloned().unzip();
            imports.retain(|(from, to)| imported.contains(from) && importing.contains(to));
        }
        assert!(imports.is_empty(), "{src} has a cycle among these imports: {imports:?}");
    }
}

/// Every snake-case name in backticks must occur in the Rust sources.
#[test]
fn invariants_name_existing_tests() {
    let (_, page) = files("docs", "INVARIANTS.md").pop().unwrap();
    let sources: Vec<_> = CRATES.iter().flat_map(|path| files(path, ".rs")).collect();
    let identifiers: BTreeSet<_> = sources.iter().flat_map(|(_, source)| words(source)).collect();
    let mut names: Vec<_> = page.split('`').skip(1).step_by(2).collect();
    names.retain(|name| name.contains('_') && words(name).next() == Some(name));
    assert!(names.len() > 10, "the test names in INVARIANTS.md were not found");
    names.retain(|name| !identifiers.contains(name));
    assert!(names.is_empty(), "INVARIANTS.md names tests that do not exist: {names:#?}");
}

#[test]
fn architecture_names_existing_paths() {
    let (_, page) = files("docs", "ARCHITECTURE.md").pop().unwrap();
    let mut paths: Vec<_> = page.split('`').skip(1).step_by(2).collect();
    paths.retain(|path| path.split_once('/').is_some_and(|(first, _)| CRATES.contains(&first)));
    assert!(paths.len() > 10, "the paths in ARCHITECTURE.md were not found");
    paths.retain(|path| !root().join(path).exists());
    assert!(paths.is_empty(), "ARCHITECTURE.md names paths that do not exist: {paths:#?}");
}

#[test]
fn index_lists_each_decision() {
    let (_, index) = files("docs/adr", "README.md").pop().unwrap();
    for (path, _) in files("docs/adr", ".md") {
        let name = path.file_name().unwrap().to_str().unwrap();
        assert!(name == "README.md" || index.contains(name), "list {name} in docs/adr/README.md");
    }
}

/// The view and the disk have whole documents, which a bound key must not get.
#[test]
fn handlers_of_sdks_get_documents_only_from_visible() {
    for path in ["protocols", "http/config", "http/config.rs", "grpc/config.rs", "grpc/watch.rs"] {
        for (path, source) in files(Path::new("node/serve/src").join(path), ".rs") {
            let code = code(&source).replace(".served()", "");
            assert!(!code.contains(".served(") && !code.contains(".document("), "{}", path.display());
        }
    }
}

/// Other code asks the tables and descriptors, so that it cannot miss a new format. See `proto/src/documents.rs`.
#[test]
fn only_its_own_modules_name_a_format() {
    const TABLES: [&str; 5] = [
        "node/ctl/src/commands/upgrade/splits.rs",
        "node/serve/src/config/vendor.rs",
        "proto/src/documents.rs",
        "node/flags/src/formats.rs",
        "node/serve/src/protocols.rs",
    ];
    const SAMPLES: [&str; 2] = ["node/src/commands/dev/seed.rs", "node/src/commands/bench/objects.rs"];
    let sources = [
        "proto/src",
        "replication/src",
        "replication/model/src",
        "node/src",
        "node/api/src",
        "node/evaluation/src",
        "node/flags/src",
        "node/serve/src",
        "node/control/src",
        "node/client/src",
        "node/ctl/src",
    ];
    let mut hits = Vec::new();
    let mut own_files = 0;
    for (path, source) in sources.iter().flat_map(|path| files(path, ".rs")) {
        let path = path.strip_prefix(root()).unwrap().to_str().unwrap();
        if path.contains("/test") || SAMPLES.contains(&path) {
            continue;
        }
        let code = code(&source);
        // The enums of the contracts lack the later formats.
        let mut forbidden =
            ["Format::from(", "release.format()", "head.format()"].map(str::to_owned).to_vec();
        for format in Format::KNOWN.iter().copied().filter(|format| *format != Format::Json) {
            let modules =
                ["formats", "protocols", "evaluation/src"].map(|folder| format!("{folder}/{format}"));
            if TABLES.contains(&path) || modules.iter().any(|module| path.contains(module)) {
                own_files += 1;
                continue;
            }
            // Logs and outputs have a format `text` too.
            let is_common_word = format == Format::Text;
            forbidden.push(format!("{}Format::{format:?}", if is_common_word { "Document" } else { "" }));
            forbidden.extend((!is_common_word).then(|| format!("\"{format}\"")));
            forbidden.extend(modules.map(|module| module.replace('/', "::")));
            forbidden.extend(format.types().iter().map(|of_type| format!("Type::{of_type:?}")));
        }
        hits.extend(
            forbidden.iter().filter(|name| code.contains(*name)).map(|name| format!("{path}: {name}")),
        );
    }
    assert!(own_files > 10, "the modules of the formats were not found");
    assert!(hits.is_empty(), "ask the format's row, `Dialect` or `Protocol` instead: {hits:#?}");
}
