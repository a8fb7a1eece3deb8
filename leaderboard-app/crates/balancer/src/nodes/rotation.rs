//! Weighted round robin over the nodes, without state.

/// A full share.
pub(crate) const WHOLE: u32 = 1000;

/// The index of the node that gets turn number `turn`, for these shares.
pub(crate) fn pick_weighted(turn: usize, shares: &[u32]) -> usize {
    let Some((first, others)) = shares.split_first() else { return 0 };
    if others.iter().all(|share| share == first) {
        return turn % shares.len();
    }
    // The multiples of the golden ratio are spread evenly on a circle, for any range of turns. So a
    // small share is spread over all turns, without any state.
    let point = (turn as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let all: u64 = shares.iter().copied().map(u64::from).sum();
    let mut place = (u128::from(point) * u128::from(all)) >> 64;
    for (node, share) in shares.iter().enumerate() {
        match place.checked_sub(u128::from(*share)) {
            Some(left) => place = left,
            None => return node,
        }
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_weights_give_plain_round_robin() {
        for share in [WHOLE, WHOLE / 10] {
            let turns: Vec<_> = (0..6).map(|turn| pick_weighted(turn, &[share; 3])).collect();
            assert_eq!(turns, [0, 1, 2, 0, 1, 2]);
        }
        assert_eq!(pick_weighted(7, &[]), 0);
        assert_eq!(pick_weighted(7, &[1]), 0);
    }

    #[test]
    fn weighted_round_robin_is_proportional_from_any_offset() {
        let shares = [WHOLE, WHOLE / 10, WHOLE];
        for begin in [0, 12_345, usize::MAX - 500] {
            let mut turns = [0_usize; 3];
            for turn in 0..2100 {
                turns[pick_weighted(usize::wrapping_add(begin, turn), &shares)] += 1;
            }
            for (node, fair) in [1000, 100, 1000].into_iter().enumerate() {
                assert!(turns[node].abs_diff(fair) <= 5, "{turns:?} from {begin}");
            }
        }
    }
}
