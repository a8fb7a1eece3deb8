// The pages link to each other's files, which rustdoc does not have. The first definition of a
// link wins, so these replace the definitions at the end of each page.

//! [Typed state machines]: crate::guide::typed
//! [deadlines]: crate::guide::typed#deadlines
//! [events]: crate::guide::typed#events
//! [panic]: crate::guide::typed#a-panic-in-apply
//! [versions]: crate::guide::typed#versions
//! [hold the version]: crate::guide::typed#hold-the-version
//! [edits]: crate::guide::typed#edits
//! [alarms]: crate::guide::typed#alarms
//! [upgrade test]: crate::guide::typed#test-an-upgrade
//! [State machines on bytes]: crate::guide::bytes
//! [operations]: crate::guide::operations
//! [security]: crate::guide::operations#security
//! [command line]: crate::guide::operations#the-command-line
//! [backup]: crate::guide::operations#backup
//! [Replicate a database]: crate::guide::database
//! [Many groups]: crate::guide::groups
//!
#![doc = include_str!("../docs/guide.md")]

/// [library guide]: crate::guide
/// [deadlines example]: crate::guide#deadlines
/// [lease recipe]: crate::guide#leases-that-outlast-an-outage
/// [events example]: crate::guide#events
/// [Replicate a database]: crate::guide::database
/// [members]: crate::guide::operations#members
/// [backup]: crate::guide::operations#backup
/// [shutdown]: crate::guide::operations#shutdown-and-failures
/// [When snapshots fail]: crate::guide::operations#when-snapshots-fail
///
#[doc = include_str!("../docs/typed.md")]
#[expect(clippy::test_attr_in_doctest, reason = "the tests of `examples/recipes` run it")]
pub mod typed {}

/// [library guide]: crate::guide
/// [determinism]: crate::guide#keep-it-deterministic
/// [reads]: crate::guide#reads
/// [duty]: crate::guide#a-leaders-duties
/// [fencing]: crate::guide#what-clocks-can-do-to-a-lease
/// [upgrades]: crate::guide::typed#upgrades
/// [upgrade test]: crate::guide::typed#test-an-upgrade
/// [Replicate a database]: crate::guide::database
/// [backup]: crate::guide::operations#backup
/// [restarts]: crate::guide::operations#restarts
/// [failed snapshots]: crate::guide::operations#when-snapshots-fail
///
#[doc = include_str!("../docs/bytes.md")]
pub mod bytes {}

// Why the cases of "What no code can prevent" remain:
//
// - Initial members that all start empty look like a first start.
// - An old copy of a disk looks like a slow node.
// - A host with an unreadable log cannot tell in which of two groups with one number it was.
// - A sync that a disk only reports is invisible, and a damaged last batch looks like a power cut.
// - With a majority, or with all disks that had an entry, the data is gone.
// - For stale reads to have the last writes after a crash, each write would need a second sync.
// - A backup predates the writes, erasures and fencing tokens that a restored cluster lacks.
// - If the restore of a group waited for every host, retired hosts would block every restore.
// - Only the sender knows that a command without a known id is a retry.
// - `apply` and the first state are the application's code.
// - No node can measure the drift of clocks.
// - Backups, archives and the application's logs are outside the data directory.

/// [fencing]: crate::guide#what-clocks-can-do-to-a-lease
/// [first program]: crate::guide#run-it-on-three-machines
/// [own server]: crate::guide#your-own-server-network-or-disk
/// [log budget]: crate::guide::groups#the-log-budget
/// [restore a group]: crate::guide::groups#restore-a-group
/// [replay]: crate::guide::typed#a-replay-that-differs
/// [library guide]: crate::guide
///
#[doc = include_str!("../docs/library-operations.md")]
pub mod operations {}

/// [library guide]: crate::guide
/// [who leads]: crate::guide::operations#who-leads
/// [fitness]: crate::guide::operations#fitness
/// [lost directory]: crate::guide::operations#a-lost-data-directory
/// [backup]: crate::guide::operations#backup
/// [lost majority]: crate::guide::operations#a-lost-majority
///
#[doc = include_str!("../docs/groups.md")]
pub mod groups {}

/// [library guide]: crate::guide
/// [backup]: crate::guide::operations#backup
/// [exactly once]: crate::guide::bytes#commands-that-take-effect-exactly-once
/// [upgrades]: crate::guide::bytes#prepare-for-upgrades
/// [tick]: crate::guide::bytes#timers
/// [State machines on bytes]: crate::guide::bytes
/// [full log]: crate::guide::operations#shutdown-and-failures
/// [command line]: crate::guide::operations#the-command-line
///
#[doc = include_str!("../docs/database.md")]
pub mod database {}
