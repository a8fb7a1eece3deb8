//! Players in the order of their scores.

pub(crate) mod by_number;
pub(crate) mod collector;
pub mod history;
pub mod names;
pub mod ordered_index;
pub mod place;
pub mod standings;
