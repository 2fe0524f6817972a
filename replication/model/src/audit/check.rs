//! Checks stored audit records, and locates the first damage.

use super::{Head, Link, seal};
use crate::{bounds, wire};

/// The intact range that [`check`] found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Span {
    /// Oldest kept record; 0 if there is none.
    pub first: u64,
    pub head: Head,
}

/// A break in the chain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("record {sequence} {fault}")]
pub struct ChainError {
    /// The first damaged record.
    pub sequence: u64,
    pub fault: Fault,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    #[error("is missing")]
    Missing,
    #[error("was changed: its hash is not the one that the chain continues with")]
    Changed,
    /// The bytes do not decode, or carry another sequence number.
    #[error("was changed: it cannot be read")]
    Unreadable,
    #[error("was added: the chain ends before it")]
    Added,
    #[error("seals other records than the older ones here: one of those was changed, removed or added")]
    Unsealed,
}

/// Checks that the rows form one chain from the oldest retained record to `head`. Without a head, it checks
/// only that the given rows link up. Records before the newest seal may have gaps, and must match it.
///
/// # Errors
/// Returns the first bad record. If two neighbours disagree, it blames the later one when that also disagrees
/// with its successor, and otherwise the earlier one.
pub fn check<R: AsRef<[u8]>>(rows: &[(u64, R)], head: Option<Head>) -> Result<Span, ChainError> {
    let oldest = rows.first().map(|(sequence, _)| *sequence);
    let newest_seal =
        rows.iter().enumerate().rev().find_map(|(nth, (sequence, row))| {
            Some((nth, read(*sequence, row.as_ref())?.record().ok()?.seal?))
        });
    let Some((nth, expected)) = newest_seal else {
        let due = head.map(|head| head.sequence.saturating_sub(bounds::MAX_AUDIT_RECORDS as u64) + 1);
        // Until the first trim, a cluster with shares keeps more than is due.
        return check_run(rows, due.into_iter().chain(oldest).min().unwrap_or(1), head);
    };
    let (older, newer) = rows.split_at(nth);
    let sealed_at = rows[nth].0;
    for run in rows[..=nth].chunk_by(|(one, _), (next, _)| one.checked_add(1) == Some(*next)) {
        check_run(run, run[0].0, None)?;
    }
    let span = check_run(newer, sealed_at, head)?;
    let hashes = older.iter().filter_map(|(sequence, row)| Some(read(*sequence, row.as_ref())?.hash()));
    // Without a head, the rows may end before a newer seal.
    if head.is_some() && seal(hashes) != expected {
        return Err(ChainError { sequence: sealed_at, fault: Fault::Unsealed });
    }
    Ok(Span { first: oldest.unwrap_or(sealed_at), ..span })
}

/// Checks rows that have no gaps from `first` on.
fn check_run<R: AsRef<[u8]>>(rows: &[(u64, R)], first: u64, head: Option<Head>) -> Result<Span, ChainError> {
    let last = head.map_or(u64::MAX, |head| head.sequence);
    let sound = |((sequence, row), expected): (&(u64, R), u64)| {
        if *sequence == expected { read(*sequence, row.as_ref()) } else { None }
    };
    let links: Vec<Link> = rows.iter().zip(first..=last).map_while(sound).collect();
    let end = first.saturating_add(links.len() as u64);
    let broken = |sequence, fault| Some(ChainError { sequence, fault });
    let fault = match rows.get(links.len()).map(|(sequence, _)| *sequence) {
        Some(next) if end > last => broken(next, Fault::Added),
        Some(next) if next == end => broken(end, Fault::Unreadable),
        Some(_) => broken(end, Fault::Missing),
        None if head.is_some() && end <= last => broken(end, Fault::Missing),
        None => None,
    };

    let named = |nth: usize| match (links.get(nth + 1), head) {
        (Some(next), _) => Some(next.previous_hash),
        (None, Some(head)) if first + nth as u64 == last => Some(head.hash),
        (None, _) => None,
    };
    let holds = |nth: &usize| named(*nth).is_none_or(|named| links[*nth].hash() == named);
    if let Some(nth) = (0..links.len()).find(|nth| !holds(nth)) {
        let later = Some(nth + 1).filter(|next| *next < links.len() && !holds(next));
        let sequence = first + later.unwrap_or(nth) as u64;
        return Err(ChainError { sequence, fault: Fault::Changed });
    }
    match (fault, links.last()) {
        (Some(broken), _) => Err(broken),
        (None, Some(newest)) => {
            let sequence = first + (links.len() as u64 - 1);
            Ok(Span { first, head: Head { sequence, hash: newest.hash() } })
        }
        (None, None) => Ok(Span::default()),
    }
}

fn read(sequence: u64, row: &[u8]) -> Option<Link> {
    let link = wire::read_audit_row(row).ok()?;
    link.record().is_ok_and(|record| record.sequence == sequence).then_some(link)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::audit::{Chain, Record};

    fn chain(records: u64) -> Chain {
        let mut chain = Chain::default();
        for n in 1..=records {
            chain.append(Record {
                time_ms: n,
                actor: "ada".into(),
                action: "note".into(),
                ..Record::default()
            });
            chain.links.remove(n.saturating_sub(bounds::MAX_AUDIT_RECORDS as u64));
        }
        chain
    }

    type Rows = Vec<(u64, Vec<u8>)>;

    fn rows(chain: &Chain) -> Rows {
        chain.links.iter().map(|(sequence, link)| (sequence, wire::audit_row(link))).collect()
    }

    #[test]
    fn check_returns_span_of_intact_chain() {
        assert_eq!(check(&rows(&chain(0)), Some(Head::default())), Ok(Span::default()));
        let from_nowhere = check(&rows(&chain(1)), Some(Head::default()));
        assert_eq!(from_nowhere, Err(ChainError { sequence: 1, fault: Fault::Added }));
        let five = chain(5);
        let head = five.head;
        assert_eq!(check(&rows(&five), Some(head)), Ok(Span { first: 1, head }));
        assert_eq!(head.sequence, 5);
        assert_eq!(check(&rows(&five)[1..4], None).map(|span| (span.first, span.head.sequence)), Ok((2, 4)));
    }

    #[test]
    fn chain_drops_old_records_and_stays_checkable() {
        let long = chain(bounds::MAX_AUDIT_RECORDS as u64 + 3);
        let kept = rows(&long);
        assert_eq!(kept.len(), bounds::MAX_AUDIT_RECORDS);
        assert_eq!(check(&kept, Some(long.head)), Ok(Span { first: 4, head: long.head }));
        assert_eq!(
            check(&kept[1..], Some(long.head)),
            Err(ChainError { sequence: 4, fault: Fault::Missing })
        );
    }

    #[test]
    fn check_locates_each_kind_of_damage() {
        let whole = chain(5);
        let check_changed = |change: &dyn Fn(&mut Rows), sequence, fault| {
            let mut rows = rows(&whole);
            change(&mut rows);
            assert_eq!(check(&rows, Some(whole.head)), Err(ChainError { sequence, fault }));
        };
        check_changed(&|rows| drop(rows.remove(2)), 3, Fault::Missing);
        check_changed(&|rows| drop(rows.pop()), 5, Fault::Missing);
        check_changed(&|rows| drop(rows.remove(0)), 1, Fault::Missing);
        check_changed(&|rows| rows.clear(), 1, Fault::Missing);
        let six = rows(&chain(6)).pop().unwrap();
        check_changed(&|rows| rows.push(six.clone()), 6, Fault::Added);
        check_changed(&|rows| rows[1].1 = rows[2].1.clone(), 2, Fault::Unreadable);
        check_changed(&|rows| rows[3].1 = b"nonsense".to_vec(), 4, Fault::Unreadable);
        // Well-formed rows, as an attacker who knows the format would write them.
        for nth in 0..5 {
            let changed = |rows: &mut Rows| {
                let mut link = wire::read_audit_row(&rows[nth].1).unwrap();
                let record = Record { actor: "eve".into(), ..link.record().unwrap() };
                link.record = wire::encode_record(&record).into();
                rows[nth].1 = wire::audit_row(&link);
            };
            check_changed(&changed, nth as u64 + 1, Fault::Changed);
            let relinked = |rows: &mut Rows| {
                let mut link = wire::read_audit_row(&rows[nth].1).unwrap();
                link.previous_hash[7] ^= 1;
                rows[nth].1 = wire::audit_row(&link);
            };
            check_changed(&relinked, nth as u64 + 1, Fault::Changed);
        }
    }

    #[test]
    fn check_holds_records_before_gaps_against_the_seal() {
        let mut chain = chain(9);
        let dropped = rows(&chain).remove(3);
        for sequence in [1, 4, 6, 7] {
            chain.links.remove(sequence);
        }
        let sealed = Some(seal(chain.links.iter().map(|(_, link)| link.hash())));
        chain.append(Record { seal: sealed, ..Record::default() });
        chain.append(Record::default());
        assert_eq!(check(&rows(&chain), Some(chain.head)), Ok(Span { first: 2, head: chain.head }));
        let check_changed = |change: &dyn Fn(&mut Rows), sequence, fault| {
            let mut rows = rows(&chain);
            change(&mut rows);
            assert_eq!(check(&rows, Some(chain.head)), Err(ChainError { sequence, fault }));
        };
        let forge = |row: &mut Vec<u8>| {
            let mut link = wire::read_audit_row(row).unwrap();
            link.record =
                wire::encode_record(&Record { actor: "eve".into(), ..link.record().unwrap() }).into();
            *row = wire::audit_row(&link);
        };
        // The rows are 2, 3, 5, 8, 9, the seal and 11.
        check_changed(&|rows| forge(&mut rows[0].1), 2, Fault::Changed);
        check_changed(&|rows| forge(&mut rows[2].1), 10, Fault::Unsealed);
        check_changed(&|rows| forge(&mut rows[5].1), 10, Fault::Changed);
        check_changed(&|rows| drop(rows.remove(0)), 10, Fault::Unsealed);
        check_changed(&|rows| rows.insert(2, dropped.clone()), 10, Fault::Unsealed);
        check_changed(&|rows| drop(rows.remove(5)), 1, Fault::Missing);
        check_changed(&|rows| drop(rows.pop()), 11, Fault::Missing);
    }

    #[test]
    fn check_survives_maximum_sequence() {
        let mut chain = Chain { head: Head { sequence: u64::MAX - 1, hash: [7; 32] }, ..Chain::default() };
        chain.append(Record { action: "note".into(), ..Record::default() });
        let rows = rows(&chain);
        assert_eq!(check(&rows, None).map(|span| span.head), Ok(chain.head));
        assert!(check(&rows, Some(chain.head)).is_err());
        assert!(check(&rows, Some(Head::default())).is_err());
    }

    #[test]
    fn append_truncates_texts() {
        let mut chain = Chain::default();
        let text = || "ä".repeat(10_000);
        let (actor, origin, subject) = (text(), text(), text());
        let (outcome, detail) = (text(), text());
        let (_, link) = chain.append(Record { actor, origin, subject, outcome, detail, ..Record::default() });
        assert!(link.record.len() < 5 * bounds::MAX_AUDIT_TEXT_BYTES + 100, "{} bytes", link.record.len());
        assert_eq!(link.record().unwrap().actor.len(), bounds::MAX_AUDIT_TEXT_BYTES);
    }
}
