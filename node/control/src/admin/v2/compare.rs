//! Compares the objects of two environments by their rules, and prepares a copy. All of this blocks.

use std::collections::BTreeSet;

use meridian_flags::objects::{Id, Index};
use meridian_flags::rule_model::Kind;
use meridian_flags::{rules, stops};
use meridian_proto::admin_v2::difference::Side;
use meridian_proto::admin_v2::{CompareObjectsResponse, Difference, Edit, edit};
use meridian_serve::objects::QuestionError;
use meridian_serve::objects::listing::Row;
use meridian_serve::objects::questions::{self, MAX_ANSWER_BYTES, MAX_PAGE_SIZE};

/// More than a person reads in one row.
const MAX_NEEDS: usize = 20;

/// Compares all objects if there are no `names`. `published` is `to` without its stops, which a copy must not spread.
pub(crate) fn compare(
    from: &Index,
    to: &Index,
    published: &Index,
    names: &[String],
    active: bool,
) -> Result<CompareObjectsResponse, QuestionError> {
    questions::page(names.len())?;
    let named = names.iter().map(|name| rules::find(from, name));
    let named: Vec<Id> = named.collect::<Result<BTreeSet<_>, _>>()?.into_iter().collect();
    let pair = |id: &Id| [Some(id.clone()), rules::counterpart(from, to, id)];
    let mut pairs: Vec<_> = if named.is_empty() {
        from.objects().iter().map(|object| pair(&object.id)).collect()
    } else {
        named.iter().map(pair).collect()
    };
    let mut response = CompareObjectsResponse::default();
    if named.is_empty() {
        let paired: BTreeSet<_> = pairs.iter().filter_map(|[_, other]| other.clone()).collect();
        let unpaired = to.objects().iter().filter(|object| !paired.contains(&object.id));
        pairs.extend(unpaired.map(|object| [None, Some(object.id.clone())]));
    } else {
        let invalid = |refused: rules::Refused| QuestionError::Invalid(refused.to_string());
        let copied = rules::copy(from, published, &named).map_err(invalid)?;
        response.differing = copied.differing.iter().map(ToString::to_string).collect();
        for (id, text) in copied.changes {
            // A segment that is off would turn "not in this segment" on for all users.
            let is_segment = copied.brought.contains(&id)
                || rules::brief(from, &id).is_some_and(|it| it.kind == Kind::Segment);
            let stops = !active && !is_segment && published.get(&id).is_none();
            let text = if active {
                text
            } else {
                let text = rules::with_percentages_of(published, &id, text).map_err(invalid)?;
                rules::with_booleans_of(published, &id, text).map_err(invalid)?
            };
            let mut copy = Edit::default();
            copy.id = id.to_string();
            copy.content = Some(edit::Content::Text(if stops { stops::stopped(&id, text) } else { text }));
            response.copies.push(copy);
        }
    }
    let compared = pairs.len();
    pairs.retain(|[id, _]| !id.as_ref().is_some_and(|id| rules::alike(from, to, id)));
    response.total = pairs.len() as u32;
    response.alike = (compared - pairs.len()) as u32;
    response.differences =
        pairs.into_iter().take(MAX_PAGE_SIZE).map(|ids| difference(from, to, ids)).collect();
    questions::fit(response, &mut { MAX_ANSWER_BYTES })
}

/// The two environments may give a segment different ids. The difference has that of the source.
fn difference(from: &Index, to: &Index, [source, destination]: [Option<Id>; 2]) -> Difference {
    let mut difference = Difference::default();
    [difference.destination, difference.source] = [(to, &destination), (from, &source)].map(|(index, id)| {
        let object = index.get(id.as_ref()?)?;
        let row = Row::of(index, object);
        difference.id = object.id.to_string();
        difference.name = row.name;
        row.role.clone_into(&mut difference.role);
        let mut side = Side::default();
        side.summary = row.summary;
        side.enabled = object.enabled;
        Some(side)
    });
    let Some(id) = &source else { return difference };
    let used = from.indirectly_from(&[id], |_| true).into_iter().map(|reference| &reference.to);
    let missing: BTreeSet<_> =
        used.filter(|id| from.get(id).is_some() && rules::counterpart(from, to, id).is_none()).collect();
    difference.needs = missing.into_iter().take(MAX_NEEDS).map(ToString::to_string).collect();
    difference
}
