// The pages link to each other's files, which rustdoc does not have. The first definition of a
// link wins, so these replace the definitions at the end of each page.

//! [Replicate a database]: crate::guide::database
//! [Many groups]: crate::guide::groups
//! [log budget]: crate::guide::groups#the-log-budget
//! [restore a group]: crate::guide::groups#restore-a-group
//!
#![doc = include_str!("../docs/guide.md")]

/// [library guide]: crate::guide
/// [who leads]: crate::guide#who-leads
/// [fitness]: crate::guide#fitness
/// [lost directory]: crate::guide#a-lost-data-directory
/// [backup]: crate::guide#backup
/// [lost majority]: crate::guide#a-lost-majority
///
#[doc = include_str!("../docs/groups.md")]
pub mod groups {}

/// [library guide]: crate::guide
/// [backup]: crate::guide#backup
/// [exactly once]: crate::guide#commands-that-take-effect-exactly-once
/// [tick]: crate::guide#timers
/// [full log]: crate::guide#shutdown-and-failures
/// [admin routes]: crate::guide#operate-a-cluster
///
#[doc = include_str!("../docs/database.md")]
pub mod database {}
