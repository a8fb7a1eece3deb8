//! The order in which a group prefers voters of equal priority as its leader. The order follows
//! from the group's number alone. So the *hosts*, which each run many groups, spread the leaders
//! among themselves without exchanging a message.

use raft_core::{GroupId, NodeId};

/// 2^64 divided by the golden ratio. Its multiples fill their range more evenly than random numbers
/// do, also if the numbers of the groups have a fixed stride (Fibonacci hashing).
const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;

/// Shuffles `voters`. Every permutation goes to an equal share of all groups. So if a host is away,
/// the other hosts take over equal parts of the groups that it has led.
///
/// The result must never change: hosts whose releases disagree would hand groups back and forth.
pub(super) fn order(group: GroupId, voters: &[NodeId]) -> Vec<NodeId> {
    let mut order = voters.to_vec();
    // A Fisher-Yates shuffle, with `fraction / 2^64` in place of random numbers. Each step
    // multiplies the fraction by the number of voters that are left. The whole part of the product
    // picks a voter, and the fractional part goes to the next step.
    let mut fraction = group.0.wrapping_mul(GOLDEN);
    for place in 0..order.len() {
        let scaled = u128::from(fraction) * (order.len() - place) as u128;
        order.swap(place, place + (scaled >> 64) as usize);
        fraction = scaled as u64;
    }
    order
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voters() -> [NodeId; 3] {
        [1, 2, 3].map(|id| NodeId::new(id).unwrap())
    }

    #[test]
    fn groups_with_any_usual_stride_are_spread_evenly() {
        for stride in [1, 2, 3, 6, 10, 100, 1000, 1 << 10, 1 << 32] {
            let mut counts = std::collections::BTreeMap::new();
            for number in 0..1000 {
                *counts.entry(order(GroupId(7 + number * stride), &voters())).or_insert(0) += 1;
            }
            assert!(counts.values().all(|it| (150..=185).contains(it)), "{stride}: {counts:?}");
        }
    }

    #[test]
    fn order_is_pinned() {
        let ids =
            |group| Vec::from_iter(order(GroupId(group), &voters()).iter().map(|id| id.get()));
        assert_eq!([0, 1, 2, 3].map(ids), [[1, 2, 3], [2, 3, 1], [1, 3, 2], [3, 1, 2]]);
    }
}
