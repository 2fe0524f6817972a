use super::*;

const MB: u64 = 1 << 20;

fn extent(first_index: u64, next_index: u64, end_offset: u64) -> Extent {
    Extent { first_index, next_index, end_offset, disk_bytes: 0 }
}

/// A log with one entry of `entry_bytes` after another.
fn uniform(entries: u64, entry_bytes: u64) -> LogUsage {
    let usage = LogUsage::default();
    usage.restore(extent(0, 0, 0), 0, std::iter::empty());
    for next in 1..=entries {
        usage.advance(extent(0, next, next * entry_bytes));
    }
    usage
}

#[test]
fn the_size_of_each_entry_is_known() {
    let usage = uniform(10_000, 1000);
    for index in [0, 1, 999, 5000, 9998, 9999, 20_000] {
        assert_eq!(usage.bytes_since(index), 9999_u64.saturating_sub(index) * 1000, "since {index}");
    }
    assert_eq!(usage.stats().retained_bytes, 10_000_000);
}

#[test]
fn purging_and_truncating_move_the_ends() {
    let usage = uniform(100, MB);
    usage.advance(extent(40, 100, 100 * MB));
    assert_eq!(
        usage.stats(),
        LogStats { first_index: 40, last_index: Some(99), retained_bytes: 60 * MB, disk_bytes: 0 }
    );
    // Twenty entries are truncated; the record that says so is small.
    usage.advance(extent(40, 80, 100 * MB + 50));
    assert_eq!(usage.stats().last_index, Some(79));
    assert_eq!(usage.bytes_since(79), 0);
    assert_eq!(usage.bytes_since(78), 20 * MB + 50 + MB, "what was wasted counts for the last entry");
    // A snapshot replaces everything.
    usage.advance(extent(500, 500, 101 * MB));
    assert_eq!(usage.stats().retained_bytes, 0);
    usage.advance(extent(500, 501, 102 * MB));
    assert_eq!(usage.stats().retained_bytes, MB);
}

#[test]
fn usage_of_a_new_log_is_zero() {
    assert_eq!(LogUsage::default().stats(), LogStats::default());
    assert_eq!(LogUsage::default().bytes_since(0), 0);
}

#[test]
fn index_before_leaves_the_asked_bytes() {
    let usage = uniform(100, 10);
    assert_eq!(
        [100, 101, 500, 501].map(|bytes| usage.index_before(50, bytes)),
        [Some(40), Some(39), Some(0), None]
    );
}
