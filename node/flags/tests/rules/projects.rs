//! Real projects, which are not in this repository, and a large one.

#![allow(clippy::print_stdout)]

use std::path::{Path, PathBuf};
use std::time::Instant;

use meridian_flags::edits::{self, Change};
use meridian_flags::objects::Index;
use meridian_flags::rule_model::{Flag, Kind, Rule};
use meridian_flags::{formats, rules};
use meridian_model::Format;
use serde_json::{Value, json};

use crate::fixture::*;

/// A directory with documents of any format. A case of Unleash's client specification counts as its `state`.
const DIRECTORY: &str = "MERIDIAN_TEST_PROJECTS";

fn files(path: &Path) -> Vec<PathBuf> {
    match path.read_dir() {
        Ok(entries) => entries.flat_map(|entry| files(&entry.unwrap().path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

fn documents(directory: &Path, format: Format) -> impl Iterator<Item = Index> {
    files(directory).into_iter().filter_map(move |path| {
        let bytes = std::fs::read(path).unwrap();
        let state = serde_json::from_slice::<Value>(&bytes).ok()?.get("state").map(Value::to_string);
        let bytes = state.map_or(bytes, String::into_bytes);
        formats::check(format, &bytes).is_accepted().then(|| formats::index(format, bytes.into()).unwrap())
    })
}

/// Writes without the check of the document, which would take most of the time.
fn written(old: &Index, flag: &Flag) -> Index {
    let json = rules::write(old, flag, "seed").unwrap_or_else(|refused| panic!("{}: {refused}", flag.id));
    let document = edits::edit(old, &[(flag.id.as_str().into(), Change::Put(json))]).unwrap();
    formats::index(old.format(), document).unwrap()
}

#[test]
fn public_projects_are_in_words_and_survive_the_round_trip() {
    let Some(directory) = std::env::var_os(DIRECTORY) else {
        return meridian_testing::skip(&format!("{DIRECTORY} does not name a directory of projects"));
    };
    for format in FORMATS {
        let main_type = format.types()[0];
        let mut all = 0;
        let mut in_words = 0;
        for old in documents(directory.as_ref(), format) {
            for object in old.objects() {
                let flag = rules::read(&old, &object.id);
                all += usize::from(object.of_type == main_type);
                let Some(flag) = flag else { continue };
                in_words += usize::from(object.of_type == main_type && !flag.is_custom());
                println!("  {}: {}", flag.id, flag.summary);
                assert_eq!(written(&old, &flag).document(), old.document(), "{}", flag.id);
                if flag.kind == Kind::Flag {
                    added_rule_leaves_the_others(&old, &flag);
                }
            }
        }
        println!("{format}: {in_words} of {all} objects of the type {} are in words", main_type.as_str());
        assert!(all > 0, "there is no document of the format {format}");
        assert!(format != Format::Statsig || in_words * 100 >= all * 85);
    }
}

fn added_rule_leaves_the_others(old: &Index, flag: &Flag) {
    let mut changed = flag.clone();
    let gives = flag.variants[0].name.clone();
    changed.rules.insert(0, Rule { gives, ..rules_of(json!([{"conditions": [country("DE")]}])).remove(0) });
    let read = rules::read(&written(old, &changed), &flag.id).unwrap();
    let sentences = |rules: &[Rule]| rules.iter().map(|rule| rule.sentence.clone()).collect::<Vec<_>>();
    assert_eq!(sentences(&read.rules[1..]), sentences(&flag.rules), "{}", flag.id);
}

#[test]
#[ignore = "a measurement: run it with --nocapture in an optimised build"]
fn list_of_5000_flags_has_all_summaries() {
    for format in FORMATS {
        let (one, staff) = staff(&formats::empty_index(format));
        let wanted = json!([{"conditions": [segment(&staff)]}, {"conditions": [country("DE")], "share": 10}]);
        let (one, id) = create(&one, "f", Kind::Flag, wanted);
        let source = one.source(one.get(&id).unwrap());
        let copy = |number| {
            let json = source.replace("\"f\"", &format!("\"f{number}\""));
            (format!("{id}{number}").into(), Change::Put(json.into()))
        };
        let document = edits::edit(&one, &(1..5_000).map(copy).collect::<Vec<_>>()).unwrap();
        let many = formats::index(format, document).unwrap();
        let start = Instant::now();
        let briefs = many.objects().iter().filter_map(|object| rules::brief(&many, &object.id));
        assert_eq!(briefs.filter(|brief| brief.summary.ends_with("10 % in DE")).count(), 5_000);
        println!("{format}: 5,000 summaries in {:?}", start.elapsed());
    }
}
