//! Checks of a document as a whole.

use std::cell::Cell;

use super::change::Content;
use super::*;

#[test]
fn file_of_other_kind_is_named() {
    let rows: &[(&[u8], &str)] = &[
        (b"\xff\xfe{\0}\0", "UTF-16"),
        (b"{\0}\0", "UTF-16"),
        (b"{\n\"Z\xfcrich\": 1}", "line 2 is not UTF-8"),
        (b" \r\n", "is empty"),
        (b"{\r\n\"a\": \"http://b\", // why\r\n}", "line 2 column 18 has a comment"),
        (b"# why\n{}", "line 1 column 1 has a comment"),
        (b"{\n<<<<<<< HEAD\n=======\n>>>>>>> main\n}", "line 2 begins a merge conflict"),
        (b"\n<!DOCTYPE html><title>Sign in</title>", "a web page"),
        (b"# ours\nflags:\n  a: 1", "YAML"),
        ("{“a”: 1}".as_bytes(), "typographic quote"),
        (b"{\"a\": True}", "write true"),
        (br#""C:\Users""#, "backslash"),
        (b"{}\n{}", "a second JSON value"),
        (b"{\"a\": [1", "cut off"),
        (&[b'['; 128], "column 128 has more than 127 levels"),
        (br#"{"feature_gates": []}"#, "version 1"),
        (FLAGS.as_bytes(), "a flagd flag set"),
    ];
    for (document, expected) in rows {
        let report = check(Format::Statsig, document);
        let [finding] = report.findings() else { panic!("{report:?}") };
        assert!(finding.message.contains(expected) && !report.is_accepted(), "{expected}: {finding}");
    }
}

#[test]
fn content_counts_what_applications_evaluate() {
    let no_gates = edited(PROJECT, "/feature_gates", Some("{}"));
    for (format, document, expected) in [
        (Format::Json, " null\n", Content::Null),
        (Format::Json, "{\r\n}", Content::Empty),
        (Format::Json, "\"\"", Content::Empty),
        (Format::Json, "[0]", Content::Filled),
        (Format::Json, "0", Content::Filled),
        (Format::Flagd, FLAGS, Content::Filled),
        (Format::Flagd, &edited(FLAGS, "/flags", Some("[]")), Content::Empty),
        (Format::Statsig, &no_gates, Content::Filled),
        (Format::Statsig, &edited(&no_gates, "/dynamic_configs", Some("{}")), Content::Empty),
    ] {
        assert_eq!(Content::of(format, document.as_bytes()), expected, "{document}");
    }
}

#[test]
fn cancelled_check_stops_without_report() {
    let items = (0..500).map(|n| (n.to_string(), n)).collect::<Value>().to_string();
    for (format, document, pointer) in
        [(Format::Flagd, FLAGS, "/flags"), (Format::Statsig, PROJECT, "/feature_gates")]
    {
        let document = edited(document, pointer, Some(&items));
        // In the parser, and in the rules.
        for patience in [10, 700] {
            let steps = Cell::new(0);
            let is_cancelled = &|| steps.replace(steps.get() + 1) >= patience;
            let options = Options { accepted: &Accepted::default(), id_lists: &[], is_cancelled };
            assert_eq!(check_with(format, document.as_bytes(), options), None);
            assert!(steps.get() < patience + 50, "{format}: {steps:?}");
        }
    }
}
