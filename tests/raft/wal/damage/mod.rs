//! Whatever is wrong with the files, a start has the same log, reports what it lost, or refuses.

mod blank;
mod corruption;
mod degraded;
mod dry_run;
mod faults;
mod inspect;
mod losses;
mod missing;
mod repair;
mod reports;
mod two_damages;
mod with_snapshots;
