//! Compares the two ways of reading a document: by the table of its containers, and by `serde_json` alone.

use std::path::{Path as FilePath, PathBuf};

use super::*;

fn assert_same_values(by_table: Node<'_>, by_serde: Node<'_>) {
    assert!(std::ptr::eq(by_table.text(), by_serde.text()), "{} is not {}", by_table.text(), by_serde.text());
    let text = by_serde.text();
    assert_eq!(by_table.string().map(String::from), serde_json::from_str::<String>(text).ok(), "{text}");
    let children = |node: Node<'_>| {
        (node.members().iter().map(|(key, _)| key.to_string()).collect::<Vec<_>>(), node.items().len())
    };
    assert_eq!(children(by_table), children(by_serde), "{text}");
    for ((_, one), (_, other)) in by_table.members().into_iter().zip(by_serde.members()) {
        assert_same_values(one, other);
    }
    for (one, other) in by_table.items().into_iter().zip(by_serde.items()) {
        assert_same_values(one, other);
    }
}

/// Returns whether the document is JSON.
fn compare(document: &[u8]) -> bool {
    let options = Options { accepted: &Accepted::default(), id_lists: &[], is_cancelled: &|| false };
    let Some(parsed) = syntax::parse(document, &mut Findings::new(options, &|_| true)) else { return false };
    assert_same_values(parsed.root(), Node::checked(document));
    for format in Format::ALL {
        let [by_table, by_serde] = [parsed.root(), Node::checked(document)].map(|root| {
            let mut findings = Findings::new(options, &|_| true);
            check_json(format, root, &mut findings);
            findings.report()
        });
        assert_eq!(by_table, by_serde, "{format}");
    }
    true
}

#[test]
fn fuzz_seeds_and_awkward_texts_read_alike() {
    let seeds = FilePath::new(env!("CARGO_MANIFEST_DIR")).join("../../chaos/fuzz/seeds");
    let files = |directory: PathBuf| directory.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let compared = files(seeds).flat_map(files).filter(|file| compare(&std::fs::read(file).unwrap()));
    assert!(compared.count() > 10);
    for text in [
        r#" { "a\"}" : [ "]\\" , { } , -1.5e3 ] , "\u0061\\\"" : ":," } "#,
        "[[],\t[[1\r\n]],{}]",
        r#""[""#,
        "7",
    ] {
        assert!(compare(text.as_bytes()), "{text}");
    }
}

proptest! {
    #[test]
    fn generated_documents_read_alike(document in any_json()) {
        prop_assert!(compare(document.to_string().as_bytes()));
        let indented = format!("{document:#}");
        prop_assert!(compare(indented.as_bytes()));
    }

    #[test]
    fn projects_with_any_member_read_alike(member in any_json(), at in any::<prop::sample::Index>()) {
        let (document, pointer) = at.get(&[
            (PROJECT, "/feature_gates/g/rules/0/conditions"),
            (PROJECT, "/feature_gates/g/rules"),
            (PROJECT, "/condition_map/c/targetValue"),
            (FLAGS, "/flags/f/targeting"),
            (FLAGS, "/flags/f/variants"),
            (FLAGS, "/$evaluators/e"),
        ]);
        prop_assert!(compare(edited(document, pointer, Some(&member.to_string())).as_bytes()));
    }
}
