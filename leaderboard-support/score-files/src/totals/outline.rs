//! A table in which each group begins with its subtotal, as in a pivot table.

use super::sum::Sum;
use super::{CANDIDATES_MAX, Candidate, Verdict};
use crate::Cells;

#[derive(Default)]
pub(super) struct Outline {
    heads: Vec<Candidate>,
    /// The subtotal that the rows below it have not reached yet, and their sum.
    open: Option<(i128, Sum)>,
    members: Sum,
    /// The number of complete groups with several scores.
    sums: usize,
}

impl Outline {
    pub(super) fn observe(&mut self, cells: &Cells, score: i128) {
        if let Some((subtotal, group)) = &mut self.open {
            group.add(score);
            self.members.add(score);
            let is_complete = group.value == *subtotal || group.equals(*subtotal);
            if is_complete && self.heads.len() < CANDIDATES_MAX {
                self.sums += usize::from(group.terms > 1);
                self.open = None;
            }
        } else if score != 0 {
            self.heads.push(Candidate::new(cells, Verdict::Likely));
            self.open = Some((score, Sum::default()));
        }
    }

    /// `None` unless the groups, and perhaps a grand total, make up the whole table.
    pub(super) fn candidates(self) -> Option<Vec<Candidate>> {
        let sums = match self.open {
            None => self.sums,
            Some((last, below)) if below.rows == 0 && self.members.equals(last) => self.sums + 1,
            Some(_) => return None,
        };
        (sums > 1 && self.members.is_distinctive()).then_some(self.heads)
    }
}
