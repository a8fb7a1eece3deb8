//! The sketch of a file: a few hashes, of which an edited copy shares one, and another file none.
//!
//! Each is the hash of a set of rows, and one match is enough. Two weeks' results have some equal
//! rows by chance, so a set is either nearly the whole file, or has a dozen rows or more.
//!
//! | hash of | survives |
//! |---|---|
//! | all rows | sorting, and saving in another format |
//! | all rows but one, in a short file | a change, addition or deletion of one row |
//! | all rows but two stripes, unless the file is long | a change of two rows |
//! | each of the first blocks | changes of fewer rows than there are blocks |
//! | the first rows; the last rows | any edit elsewhere, also many new rows |
//! | each band of a `MinHash` | sorting, together with edits of up to about one row in twenty |

use std::collections::{BTreeSet, VecDeque};

use leaderboard_app_score_files::Row;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The number of the first rows, and of the last.
const RUN: usize = 16;

/// A file with more rows has one of both runs left after any single edit.
const SHORT_MAX: usize = 2 * RUN;

/// The rows of a block.
const BLOCK: usize = 16;

/// Blocks and stripes have so many of the first rows. A longer file has enough rows for the bands.
const FIRST_MAX: usize = 12 * BLOCK;

/// Row `n` is in the stripe `n % STRIPES`.
const STRIPES: usize = 8;

/// The fewest scores other than 0 that make blocks or stripes count, and the fewest different ones.
/// Wins and draws repeat by chance, and so do the points of the first places.
const SCORES_MIN: usize = 12;
const DISTINCT_SCORES_MIN: usize = 6;

/// The fewest equal rows that make a copy of a longer file, or of a shorter one.
const EQUAL_MIN: usize = 2;

/// The fewest rows of a file that is recognised as the beginning of a longer one.
const PREFIX_MIN: usize = 3;

/// A band matches with the probability of the files' Jaccard similarity to the power of its width.
const BANDS: usize = 12;
const BAND_WIDTH: usize = 12;

#[derive(Clone, Copy)]
struct HashedRow {
    hash: u64,
    score: i64,
}

pub(crate) struct Sketch {
    count: usize,
    sum: u64,
    first: Vec<HashedRow>,
    /// The runs and the bands lack scores of 0: each week's results may have the same idle players.
    first_run: Vec<u64>,
    last_run: VecDeque<u64>,
    minima: [u64; BANDS * BAND_WIDTH],
}

impl Sketch {
    pub(super) fn new() -> Self {
        let minima = [u64::MAX; BANDS * BAND_WIDTH];
        Self {
            count: 0,
            sum: 0,
            first: Vec::new(),
            first_run: Vec::new(),
            last_run: VecDeque::new(),
            minima,
        }
    }

    pub(super) fn add(&mut self, row: &Row) {
        let metadata = row.metadata.as_deref().unwrap_or_default();
        let parts = [row.player.as_bytes(), &row.score.get().to_le_bytes(), metadata.as_bytes()];
        let hash = parts.iter().fold(row.other_cells, |seed, it| xxh3_64_with_seed(it, seed));
        self.count += 1;
        self.sum = self.sum.wrapping_add(hash);
        if self.first.len() < FIRST_MAX {
            self.first.push(HashedRow { hash, score: row.score.get() });
        }
        if row.score.get() == 0 {
            return;
        }
        if self.last_run.len() == RUN {
            self.last_run.pop_front();
        } else {
            self.first_run.push(hash);
        }
        self.last_run.push_back(hash);
        // One-permutation hashing: a row competes for only one of the minima.
        let minimum = &mut self.minima[(hash % (BANDS * BAND_WIDTH) as u64) as usize];
        *minimum = hash.min(*minimum);
    }

    fn hash_of_all(&self) -> Option<u64> {
        (self.count > 0).then_some(self.sum)
    }

    /// The hashes that the cluster remembers of this file.
    pub(super) fn hashes(&self) -> BTreeSet<u64> {
        let mut hashes = BTreeSet::from_iter(self.hash_of_all());
        if (EQUAL_MIN + 1..=SHORT_MAX).contains(&self.count) {
            hashes.extend(self.first.iter().map(|row| self.sum.wrapping_sub(row.hash)));
        }
        if self.count <= FIRST_MAX {
            hashes.extend(self.without_two_stripes());
        }
        hashes.extend(self.first.as_chunks::<BLOCK>().0.iter().filter_map(|it| sum_if_varied(it)));
        if self.first_run.len() == RUN {
            hashes.extend([sum(&self.first_run), sum(&self.last_run)]);
            hashes.extend(self.bands());
        }
        hashes
    }

    /// The hashes that an earlier import has left, if this file is an edited copy of its file.
    pub(super) fn hashes_of_originals(&self) -> BTreeSet<u64> {
        let first = Vec::from_iter(self.first.iter().take(RUN).map(|row| row.hash));
        let prefixes = (PREFIX_MIN..first.len()).map(|count| sum(&first[..count]));
        // The other one may have been refused, and is corrected now.
        let one_of_two = first.iter().copied().filter(|_| self.count == 2);
        self.hashes().into_iter().chain(prefixes).chain(one_of_two).collect()
    }

    fn without_two_stripes(&self) -> impl Iterator<Item = u64> {
        let pairs = (0..STRIPES).flat_map(|one| (0..one).map(move |other| [one, other]));
        pairs.filter_map(|left_out| {
            let rows = self.first.iter().enumerate();
            let kept = rows.filter(|(at, _)| !left_out.contains(&(at % STRIPES)));
            sum_if_varied(&Vec::from_iter(kept.map(|(_, row)| *row)))
        })
    }

    /// Without those that have too few rows to tell files apart.
    fn bands(&self) -> impl Iterator<Item = u64> {
        let rows_of =
            |band: &[u64]| Vec::from_iter(band.iter().copied().filter(|it| *it != u64::MAX));
        let bands = self.minima.chunks(BAND_WIDTH).map(rows_of);
        bands.filter(|rows| 3 * rows.len() >= 2 * BAND_WIDTH).map(|rows| sum(&rows))
    }
}

fn sum<'a>(rows: impl IntoIterator<Item = &'a u64>) -> u64 {
    rows.into_iter().copied().fold(0, u64::wrapping_add)
}

fn sum_if_varied(rows: &[HashedRow]) -> Option<u64> {
    let scores = Vec::from_iter(rows.iter().map(|row| row.score).filter(|score| *score != 0));
    let is_varied =
        scores.len() >= SCORES_MIN && BTreeSet::from_iter(scores).len() >= DISTINCT_SCORES_MIN;
    is_varied.then(|| sum(rows.iter().map(|row| &row.hash)))
}

#[cfg(test)]
mod tests {
    use fastrand::Rng;
    use leaderboard_app_state::types::Score;

    use super::*;

    /// The number of a player, a score, and the other cells.
    type File = Vec<(usize, i64, u64)>;

    fn sketch(file: &File) -> Sketch {
        let mut sketch = Sketch::new();
        for &(player, score, other_cells) in file {
            let (player, score) = (format!("p{player}"), Score::new(score).unwrap());
            sketch.add(&Row {
                line: 1,
                player,
                score,
                unscaled: None,
                metadata: None,
                other_cells,
            });
        }
        sketch
    }

    fn is_copy(file: &File, original: &File) -> bool {
        !sketch(file).hashes_of_originals().is_disjoint(&sketch(original).hashes())
    }

    fn results(rng: &mut Rng, count: usize, scores: i64) -> File {
        (0..count).map(|player| (player, rng.i64(1..=scores), 0)).collect()
    }

    #[test]
    fn file_with_any_single_edit_is_copy() {
        for count in (3..40).chain([100]) {
            let original = results(&mut Rng::with_seed(1), count, 10);
            for at in 0..count {
                let [mut changed, mut longer, mut shorter] = [(); 3].map(|()| original.clone());
                changed[at].1 = 99;
                longer.insert(at, (999, 1, 0));
                shorter.remove(at);
                for copy in [changed, longer, shorter] {
                    assert!(is_copy(&copy, &original), "row {at} of {count}: {copy:?}");
                }
            }
        }
    }

    #[test]
    fn file_with_varied_scores_and_any_two_changes_is_copy() {
        for count in [16, 24, 40] {
            let original = results(&mut Rng::with_seed(1), count, 100_000);
            for (one, other) in (0..count).flat_map(|one| (0..one).map(move |other| (one, other))) {
                let mut copy = original.clone();
                (copy[one].1, copy[other].0) = (-1, 999);
                assert!(is_copy(&copy, &original), "rows {one} and {other} of {count}");
            }
        }
    }

    #[test]
    fn file_with_varied_scores_and_changes_in_all_blocks_but_one_is_copy() {
        let original = results(&mut Rng::with_seed(1), 100, 100_000);
        for whole in 0..100 / BLOCK {
            let mut copy = original.clone();
            for (at, block) in copy.chunks_mut(BLOCK).enumerate() {
                // In different stripes, or those would find the copy.
                block[at % block.len()].1 += i64::from(at != whole);
            }
            assert!(is_copy(&copy, &original), "block {whole}");
        }
    }

    #[test]
    fn two_rows_are_copy_of_one_but_not_of_two_with_one_equal() {
        let file = vec![(1, 1, 0), (2, 2, 0)];
        assert!(is_copy(&file, &vec![(2, 2, 0)]) && !is_copy(&file, &vec![(1, 1, 0), (2, 3, 0)]));
    }

    #[test]
    fn grown_file_is_copy_but_its_new_rows_are_not() {
        let grown = results(&mut Rng::with_seed(1), 1000, 10);
        for count in [3, 15, 16, 17, 500] {
            let (original, new) = (grown[..count].to_vec(), grown[count..].to_vec());
            assert!(is_copy(&grown, &original) && !is_copy(&new, &original), "{count}");
        }
    }

    #[test]
    fn sorted_file_with_scattered_edits_is_copy() {
        for seed in 0..20 {
            let rng = &mut Rng::with_seed(seed);
            let original = results(rng, 1000, 100);
            let mut copy = original.clone();
            copy.iter_mut().step_by(40).for_each(|row| row.1 = -1);
            rng.shuffle(&mut copy);
            assert!(is_copy(&copy, &original), "seed {seed}");
        }
    }

    #[test]
    fn weekly_results_of_same_players_are_no_copies() {
        let few_scores = [20, 60, 300].map(|count| (count, 4));
        let more_scores = [10, 20, 60, 300].map(|count| (count, 20));
        let pairs = [(1, 100_000), (2, 100_000)];
        for (count, scores) in pairs.into_iter().chain(few_scores).chain(more_scores) {
            let rng = &mut Rng::with_seed(count as u64);
            let mut known = BTreeSet::new();
            for week in 0..52 {
                let sketch = sketch(&results(rng, count, scores));
                assert!(sketch.hashes_of_originals().is_disjoint(&known), "{count}, week {week}");
                known.extend(sketch.hashes());
            }
        }
    }

    #[test]
    fn points_by_place_with_two_swaps_are_no_copy() {
        let points = [25, 18, 15, 12, 10, 8, 6, 4, 2, 1, 0, 0, 0, 0, 0, 0];
        let first = Vec::from_iter(points.iter().enumerate().map(|(at, points)| (at, *points, 0)));
        let mut second = first.clone();
        (second[0].0, second[1].0, second[8].0, second[9].0) = (1, 0, 9, 8);
        assert!(!is_copy(&second, &first));
    }

    #[test]
    fn results_with_same_idle_players_are_no_copy() {
        let week =
            |score| Vec::from_iter((0..50).map(|it| (it, if it < 5 { score } else { 0 }, 0)));
        assert!(!is_copy(&week(1), &week(2)));
        assert!(!is_copy(&vec![(1, 1, 0), (2, 0, 0)], &vec![(1, 1, 0), (3, 0, 0)]));
    }

    #[test]
    fn equal_scores_of_other_events_are_no_copy() {
        let on = |day| Vec::from_iter((0..20).map(|player| (player, 1, day)));
        assert!(is_copy(&on(1), &on(1)) && !is_copy(&on(2), &on(1)));
    }
}
