//! Whatever is wrong with the files, a start has the same log, reports what it lost, or refuses.

mod blank;
mod corruption;
mod faults;
mod foretell;
mod inspect;
mod limping;
mod losses;
mod missing;
mod repair;
mod reports;
mod two_damages;
mod with_snapshots;
