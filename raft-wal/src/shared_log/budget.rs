//! The budget: while the entries of the open groups exceed it, the largest logs are asked to shrink.

use std::sync::atomic::Ordering;

use super::queue::Shared;

/// A trimmed log keeps this fraction of its entries, for peers that lag a little.
const KEPT_SHARE: u64 = 8;

/// Asks for enough trims to leave three quarters of the budget.
pub(super) fn enforce(shared: &Shared, budget: u64) {
    if shared.groups().usage.0.values().sum::<u64>() <= budget {
        return;
    }
    let open = shared.open_groups();
    let groups = shared.groups();
    let mut sized: Vec<_> =
        open.iter().map(|it| (groups.by_id.get(&it.id).map_or(0, |it| it.bytes), it)).collect();
    drop(groups);
    let total: u64 = sized.iter().map(|it| it.0).sum();
    if total <= budget {
        return;
    }
    sized.sort_by_key(|it| std::cmp::Reverse(it.0));
    let mut excess = total - budget / 4 * 3;
    for (bytes, group) in sized {
        if group.trim_to.load(Ordering::Relaxed) > 0 {
            // Its snapshot is slower than its writes, or its state machine hangs.
            group.is_throttled.store(total / 2 > budget, Ordering::Relaxed);
        } else if excess > 0 && bytes / 2 > group.floor.load(Ordering::Relaxed) {
            group.trim_to.store(bytes.div_ceil(KEPT_SHARE), Ordering::Relaxed);
            shared.on_trim_request.get().iter().for_each(|tell| tell(group.id));
        } else {
            continue;
        }
        excess = excess.saturating_sub(bytes - bytes / KEPT_SHARE);
    }
}
