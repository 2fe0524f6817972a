//! Judges whether a flag was used in a period. Missing evidence is never taken for missing use (ADR 0063).

use meridian_flags::mitigation::is_group_of_users;
use meridian_flags::objects::payload::Selection;
use meridian_flags::objects::{Index, Object, Type};
use meridian_model::{KeyKind, SdkKey, Shown};
use meridian_proto::text::utc;
use meridian_serve::adoption::{Gathered, MAX_ID_BYTES, Span, Subject};
use meridian_serve::protocols::has_start_values;

/// An agent, an edge and a member each pass a name on only every ten minutes, so the last use may be this much later.
const RESOLUTION_MS: u64 = 35 * 60 * 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Used,
    NotSeen,
    /// Takes the place of `NotSeen` if the format [has start values](has_start_values).
    MaybeInPages,
    NoEvidence,
}

pub(crate) struct Judged {
    pub(crate) verdict: Verdict,
    pub(crate) why: String,
    /// Also through a flag that refers to it. 0 if it was never seen.
    pub(crate) last_used_ms: u64,
}

pub(crate) struct Evidence<'a> {
    index: &'a Index,
    gathered: &'a Gathered,
    start_ms: u64,
    readers: Vec<Reader<'a>>,
}

struct Reader<'a> {
    /// `None` if it reads all flags.
    scope: Option<Selection<'a>>,
    /// Why its silence says nothing.
    doubt: Option<String>,
}

/// Whether applications ask for this object by its name.
pub(crate) fn is_flag(object: &Object) -> bool {
    object.of_type.is_evaluated() && object.enabled.is_some() && !is_group_of_users(object)
}

impl<'a> Evidence<'a> {
    /// For the period from `start_ms` until now. Blocks.
    pub(crate) fn new(index: &'a Index, gathered: &'a Gathered, keys: &'a [SdkKey], start_ms: u64) -> Self {
        let reader = |key: &'a SdkKey| Reader {
            scope: key.targets.as_ref().map(|targets| Selection::new(index, targets)),
            doubt: doubt_of_key(key, gathered, start_ms),
        };
        Self { index, gathered, start_ms, readers: keys.iter().map(reader).collect() }
    }

    pub(crate) fn judge(&self, object: &Object) -> Judged {
        let last_ms = |id: &str| self.gathered.record.get(Subject::Object(id)).map_or(0, |span| span.last_ms);
        let (mut user, mut last_used_ms) = (&object.id, last_ms(&object.id));
        let is_recent = |time_ms: u64| time_ms > 0 && time_ms + RESOLUTION_MS >= self.start_ms;
        if !is_recent(last_used_ms) {
            for referrer in self.index.indirectly_to(&[&object.id], |_| true).into_iter().map(|it| &it.from) {
                if last_ms(referrer) > last_used_ms {
                    (user, last_used_ms) = (referrer, last_ms(referrer));
                }
            }
        }
        let reads = |reader: &&Reader<'_>| {
            reader.scope.as_ref().is_none_or(|it| it.has(object.of_type, object.name()))
        };
        let readers: Vec<_> = self.readers.iter().filter(reads).collect();
        let (verdict, why) = if is_recent(last_used_ms) && *user == object.id {
            (Verdict::Used, "SDKs have reported it".to_owned())
        } else if is_recent(last_used_ms) {
            (Verdict::Used, format!("{} refers to it", Shown(user)))
        } else if let Some(doubt) = self.doubt(object, &readers) {
            (Verdict::NoEvidence, doubt)
        } else if has_start_values(self.index.format()) {
            let why = "no server has checked it, but servers do not report the start values of pages";
            (Verdict::MaybeInPages, why.to_owned())
        } else if let [_] = readers[..] {
            (Verdict::NotSeen, "the only key that reads it reports its use".to_owned())
        } else {
            (Verdict::NotSeen, format!("all {} keys that read it report their use", readers.len()))
        };
        Judged { verdict, why, last_used_ms }
    }

    fn doubt(&self, object: &Object, readers: &[&Reader<'_>]) -> Option<String> {
        let Gathered { record, silent } = self.gathered;
        let first_ms = |subject| record.get(subject).map_or(u64::MAX, |span| span.first_ms);
        let gap_ms = record
            .get(Subject::Gap)
            .map(|gap| gap.last_ms)
            .filter(|gap_ms| gap_ms + RESOLUTION_MS >= self.start_ms);
        Some(if object.of_type == Type::Entry {
            "no client reports what it reads in plain JSON".to_owned()
        } else if let Some(node) = silent.first() {
            format!("node {node} has not sent its record")
        } else if readers.is_empty() {
            "no SDK key reads it".to_owned()
        } else if let Some(doubt) = readers.iter().find_map(|reader| reader.doubt.clone()) {
            doubt
        } else if object.id.len() > MAX_ID_BYTES {
            "its name is too long to be recorded".to_owned()
        } else if first_ms(Subject::AnyReport) > self.start_ms {
            format!("the first report is from {}", utc(first_ms(Subject::AnyReport)))
        } else if first_ms(Subject::Object(&object.id)) > self.start_ms {
            "it is newer than the period".to_owned()
        } else {
            format!("a report was dropped at {}", utc(gap_ms?))
        })
    }
}

fn doubt_of_key(key: &SdkKey, Gathered { record, .. }: &Gathered, start_ms: u64) -> Option<String> {
    let id = key.hash.id();
    let is_in_period = |span: Span| span.last_ms + RESOLUTION_MS >= start_ms;
    let doubt = match record.get(Subject::Reports(id)) {
        _ if key.kind == KeyKind::Public || key.is_in_page() => {
            "is for browsers or apps, whose reports do not count".to_owned()
        }
        // A stream may be open since before the period.
        _ if record.get(Subject::ReadsAll(id)).is_some() => {
            "fetches all flags, and does not say which it uses".to_owned()
        }
        _ if record.get(Subject::LegacySdk(id)).is_some_and(is_in_period) => {
            "is used by a legacy SDK, which reports no check without an exposure".to_owned()
        }
        None => "reads it, and reports nothing".to_owned(),
        Some(span) if !is_in_period(span) => {
            format!("has reported nothing since {}", utc(span.last_ms))
        }
        Some(span) if span.first_ms > start_ms && key.created_at_ms < start_ms => {
            format!("reports only since {}", utc(span.first_ms))
        }
        Some(_) => return None,
    };
    let name = if key.label.is_empty() { id.to_string() } else { Shown(&key.label).to_string() };
    Some(format!("the key {name} {doubt}"))
}
