//! Features and segments as objects, and the part of a document that a key with targets reads. A feature's target
//! is its project.

use meridian_model::document::Format;

use super::{ABOUT_DOWNLOAD, SEGMENTS, items};
use crate::formats::slips::Stray;
use crate::json::path::Path;
use crate::json::text::{rewrite, rewrite_named};
use crate::json::{Members, Node, find};
use crate::objects::payload::Selection;
use crate::objects::scan::{Extras, Scan};
use crate::objects::{Connection, Id, TooManyObjects, Type};

pub(super) fn scan<'a>(scan: &mut Scan<'a>, parts: &Members<'a>) -> Result<(), TooManyObjects> {
    for (key, list) in parts {
        let Some(of_type) = Format::Unleash.type_in(key) else { continue };
        for (index, (name, node)) in scan.entries(*list, of_type.item_key()).into_iter().enumerate() {
            let id = of_type.id(&name);
            let item = Some(index);
            if scan.reuse(&id, node, item) {
                continue;
            }
            let members = node.members();
            if of_type == Type::Feature {
                references(scan, &id, &members, &Path::Root.key(key).index(index));
            }
            scan.add(of_type, &name, node, &members, Extras { item, ..Extras::default() })?;
        }
    }
    Ok(())
}

fn references(scan: &mut Scan<'_>, id: &Id, feature: &Members<'_>, path: &Path<'_>) {
    if let Some(project) = find(feature, "project").and_then(Node::string) {
        scan.refer(id, Connection::For, Type::Target.id(&project), &path.key("project"));
    }
    for (index, dependency) in items(feature, "dependencies").into_iter().enumerate() {
        let Some(parent) = dependency.member("feature").and_then(Node::string) else { continue };
        let wants_off = dependency.member("enabled").is_some_and(Node::is_false);
        let connection = if wants_off { Connection::Fails } else { Connection::Passes };
        scan.refer(
            id,
            connection,
            Type::Feature.id(&parent),
            &path.key("dependencies").index(index).key("feature"),
        );
    }
    let path = path.key("strategies");
    for (index, strategy) in items(feature, "strategies").into_iter().enumerate() {
        let path = path.index(index);
        for (index, segment) in items(&strategy.members(), SEGMENTS).into_iter().enumerate() {
            if segment.integer().is_some() {
                scan.refer(
                    id,
                    Connection::Uses,
                    Type::Segment.id(segment.text()),
                    &path.key(SEGMENTS).index(index),
                );
            }
        }
    }
}

pub(super) fn payload<'a>(selection: &Selection<'_>, root: Node<'a>) -> String {
    let select = |key: &str, part: Node<'a>| match Format::Unleash.type_in(key) {
        Some(of_type) => {
            let select =
                |name: &str, object: Node<'a>| selection.has(of_type, name).then(|| object.text().into());
            Some(rewrite_named(part, of_type.item_key(), select, &[]).into())
        }
        None if ABOUT_DOWNLOAD.contains(&key) => None,
        None => Stray::of(Format::Unleash, key, part).is_none().then(|| part.text().into()),
    };
    rewrite(root, select, &[])
}
