//! The flags and evaluators of a flag set as objects, and the part of a set that a key with targets reads.

use meridian_model::document::Format;

use super::expression::Expression;
use super::is_nested_flag;
use super::target::Target;
use crate::formats::slips::Stray;
use crate::json::path::Path;
use crate::json::text::{rewrite, rewrite_named};
use crate::json::{Kind, Members, Node};
use crate::objects::payload::{Selection, filter};
use crate::objects::scan::{Extras, Scan};
use crate::objects::{Connection, TooManyObjects, Type};

pub(super) fn scan<'a>(scan: &mut Scan<'a>, parts: &Members<'a>) -> Result<(), TooManyObjects> {
    scan.reuse_only_with_same_rest();
    let of_set = match Target::of(parts) {
        Target::Named(name) => Some((Type::Target.id(&name), Path::Root)),
        Target::Absent | Target::Unclear(_) => None,
    };
    for (key, map) in parts {
        let Some(of_type) = Format::Flagd.type_in(key) else { continue };
        let path = Path::Root.key(key);
        for (index, (name, node)) in scan.entries(*map, of_type.item_key()).into_iter().enumerate() {
            let id = of_type.id(&name);
            let item = (map.kind() == Kind::Array).then_some(index);
            if scan.reuse(&id, node, item) {
                continue;
            }
            let path = item.map_or(path.key(&name), |item| path.index(item));
            let members = node.members();
            let mut uses =
                |to: &str, path: &Path<'_>| scan.refer(&id, Connection::Uses, Type::Evaluator.id(to), path);
            if of_type == Type::Evaluator {
                Expression::of(node).references(&path, &mut uses);
            } else {
                for (key, part) in members.iter().filter(|(key, _)| key == "targeting" || key == "variants") {
                    Expression::of(*part).references(&path.key(key), &mut uses);
                }
                let target = match Target::of(&members) {
                    Target::Named(name) => Some((Type::Target.id(&name), path)),
                    Target::Absent => of_set.clone(),
                    Target::Unclear(_) => None,
                };
                if let Some((to, owner)) = target {
                    scan.refer(&id, Connection::For, to, &owner.key("metadata").key("flagSetId"));
                }
            }
            scan.add(of_type, &name, node, &members, Extras { item, ..Extras::default() })?;
        }
    }
    Ok(())
}

pub(super) fn payload<'a>(selection: &Selection<'_>, root: Node<'a>) -> String {
    let own_members = |flag| filter(flag, |key, value| !is_nested_flag(key, value)).into();
    let select = |key: &str, part: Node<'a>| match Format::Flagd.type_in(key) {
        Some(Type::Flag) => {
            let select = |name: &str, flag| selection.has(Type::Flag, name).then(|| own_members(flag));
            Some(rewrite_named(part, Type::Flag.item_key(), select, &[]).into())
        }
        Some(of_type) => Some(filter(part, |name, _| selection.has(of_type, name)).into()),
        None => Stray::of(Format::Flagd, key, part).is_none().then(|| part.text().into()),
    };
    rewrite(root, select, &[])
}
