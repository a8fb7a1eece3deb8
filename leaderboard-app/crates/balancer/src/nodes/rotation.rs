//! Weighted round robin over the nodes, without state.

/// A full share.
pub(crate) const WHOLE: u32 = 1000;

/// The index of the node that gets the request with this `sequence` number, for these shares.
pub(crate) fn pick_weighted(sequence: usize, shares: &[u32]) -> usize {
    let Some((first, others)) = shares.split_first() else { return 0 };
    if others.iter().all(|share| share == first) {
        return sequence % shares.len();
    }
    // The multiples of the golden ratio are spread evenly on a circle, for any range of numbers. So a
    // small share is spread over all requests, without any state.
    let point = (sequence as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let all: u64 = shares.iter().copied().map(u64::from).sum();
    let mut offset = (u128::from(point) * u128::from(all)) >> 64;
    for (node, share) in shares.iter().enumerate() {
        match offset.checked_sub(u128::from(*share)) {
            Some(left) => offset = left,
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
            let picks: Vec<_> =
                (0..6).map(|sequence| pick_weighted(sequence, &[share; 3])).collect();
            assert_eq!(picks, [0, 1, 2, 0, 1, 2]);
        }
        assert_eq!(pick_weighted(7, &[]), 0);
        assert_eq!(pick_weighted(7, &[1]), 0);
    }

    #[test]
    fn weighted_round_robin_is_proportional_from_any_offset() {
        let shares = [WHOLE, WHOLE / 10, WHOLE];
        for begin in [0, 12_345, usize::MAX - 500] {
            let mut picks = [0_usize; 3];
            for sequence in 0..2100 {
                picks[pick_weighted(usize::wrapping_add(begin, sequence), &shares)] += 1;
            }
            for (node, fair) in [1000, 100, 1000].into_iter().enumerate() {
                assert!(picks[node].abs_diff(fair) <= 5, "{picks:?} from {begin}");
            }
        }
    }
}
