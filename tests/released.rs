//! The public paths of the first release, commit `381b53b`, still compile: its types, and the variants,
//! constants and functions that can be named without type arguments. The lists are from rustdoc's JSON for
//! that commit. `raft-grpc/tests/cluster/released.rs` does the same for its crate.

#![allow(unused_imports, reason = "that a path resolves is the test")]

/// Names the items of a module, each with its `[variants]`, and its `{functions and constants}`.
macro_rules! released {
    ($module:path => $($item:ident $([$($variant:ident)*])? $({$($member:ident)*})?)*) => {
        const _: fn() = || {
            use $module as module;
            $({
                use module::$item;
                $($(use module::$item::$variant as _;)*)?
                $($(let _ = $item::$member;)*)?
            })*
        };
    };
}

released! { leaderboard_app => DecodeError [Damaged UnknownKind UnknownVersion] Threads {count}
Window [Day Month Week] {ALL} }
released! { leaderboard_app::balancer => Balancer {address bind} BalancerArgs BalancerConfig {new}
BalancerError [Listen ListensOnNode NoNodes Protection Usage] NodeAddress {as_str}
NodeAddressError WritesTo [Leader RoundRobin] run }
released! { leaderboard_app::board => Board {all_time created digest id rules season seasons} Season
{from is_open kind name scores until} SeasonKind [Calendar Named] Submission }
released! { leaderboard_app::certs => CertsArgs CertsError [Exists File Name NoAuthority Sign
Unusable] files http_files make }
released! { leaderboard_app::change => Change [Compare DeleteBoard RemovePlayer SetBoard Submit
Turn] {decode encode} Presence [Absent Either Present] SCORES_MAX }
released! { leaderboard_app::cli => command main run_for_launcher run_from }
released! { leaderboard_app::command => AddVote {fingerprint} Command [AddVote] {decode encode} }
released! { leaderboard_app::digest => Digest {add and get remove} Mark }
released! { leaderboard_app::idempotency => Asked Decision Idempotency {asked} IdempotencyKey
{as_str new} IdempotencyTable {digest is_empty len look_up remember with_limits}
KEY_CHARACTERS_MAX KeyError [Character Length] Known [Decided ForAnother No] Limits }
released! { leaderboard_app::leaderboard => BOARDS_MAX Leaderboard {apply_change apply_command board
boards digest from_snapshot keys next_turn to_snapshot with_limits} }
released! { leaderboard_app::node => Node {http_address raft start stop} NodeArgs NodeError [Fatal
Listen Protection Start Usage] NodeSettings {new} run }
released! { leaderboard_app::ordered_index => Iter Key {first_with} NotAscending OrderedIndex
{at_rank count_before insert is_empty iter_from len rank_of remove} }
released! { leaderboard_app::protection => Access [Keys Open OpenOnLoopback] CertificateFiles
Network NetworkError Origin OriginError Protection ProtectionArgs RateLimit {with_burst}
RateLimitError }
released! { leaderboard_app::reply => Outcome [Added BoardChanged BoardCreated BoardDeleted
KeyReused NotImproved OutOfBounds PlayerRemoved Refused UnknownBoard Unreadable] Receipt Refusal
[BoardExists BoardNotEmpty BoardOfVotes InvalidRules MetadataTooLong SeasonOver TooManyBoards
TooManyToDrop UnknownPlayer] Replies {decode encode} Reply {decode encode} }
released! { leaderboard_app::rules => Bounds {hold} METADATA_BYTES_MAX Operator [Best First Latest
Max Min Sum] Order [Asc Desc] Ranking [Competition Dense Ordinal] Rules {are_valid of_votes}
RulesChange {applied_to} SEASONS_KEPT_MAX SeasonName {as_str new} SeasonNameError [Name
Reserved] Windows {NONE and has iter} }
released! { leaderboard_app::snapshot => }
released! { leaderboard_app::standings => Place Row Scores {changes count_better_than
count_not_worse_than digest is_empty len position_of row_of rows_after rows_at top_at} }
released! { leaderboard_app::types => BoardId {as_str new} NAME_BYTES_MAX NameError
[ControlCharacter Empty TooLong] Player {as_str new} Score {MAX MIN checked_add get new} }

released! { raft_core => Alarm [Disk Election Heartbeat Patience Quorum Rest Transfer] {ORIGIN
rings_at} AppendOutcome [Accepted Refused] Ballot BallotKind [PreVote Transfer Vote] {binds}
ChangeOutcome ChangeRefusal [InFlight JointTarget NoChange NoCommitInTermYet NotLeader Stale
Transferring WouldLoseQuorum] ChunkOrder Committed {clear drain_entries drain_runs is_empty iter
last} Config {command_bytes_max new validate} ConfigError {duration} Consistency [AtLeast Lease
Linearizable] ENTRY_OVERHEAD_BYTES Entries {slice} Entry {position size_bytes} Envelope Event
[AppendRefused Committed Compacted DiskHangs Ignored MembershipChanged PeerReborn Promoting
QuorumLost Role SnapshotFetched SnapshotInstalled TransferFailed TransferStarted VoteRefused
Voted] Fate [Committed Superseded Unknown] GroupId HardState Ignored [AbsurdTerm BadAppliedIndex
BadSnapshot BeyondLog Busy CannotLead ContradictsCommit ForeignReceipt LeaderIsAlive Malformed
Misdirected NotAMember NotLeader SecondLeader StaleIncarnation StaleReply StaleSnapshot
StaleTerm] Incarnation Incoming [Abandon Begin Chunk] Input [Applied ChunkRead Message PeerGone
SnapshotCut SnapshotHeld Timer Written] Instant {FAR_FUTURE after as_nanos from_nanos since}
LogBase {initial} LogIndex {next prev} LogMark LogPosition {ZERO new} Membership {contains
is_joint is_voter learners nodes outgoing target toward voters with_learner with_voter without}
MembershipError [NoVoters VoterAndLearner] Message [AppendEntries AppendEntriesReply
InstallSnapshot ReadIndex ReadIndexReply RequestVote RequestVoteReply SnapshotChunk
SnapshotRequest TimeoutNow] Node {change_membership check_invariants deadline entry forget_time
new poll propose read role snapshot_base status step transfer_leadership} NodeId {get new}
Output {is_empty} Payload [Command Membership Noop] PeerPace [Probe Replicate Snapshot]
PeerStatus {new} Promotion [Manual WhenCaughtUp] ProposalOutcome ProposeRefusal [Busy NotLeader
TooLarge Transferring] ProposeRefused Proposed QuestionId ReadId ReadOutcome ReadRefused [Busy
LeadershipLost NoLeader NotReached] Receipt Restored {empty} RoleKind [Candidate Follower Leader
PreCandidate] Round {next} SMALL_CLUSTER Snapshot {id index} SnapshotId StartError [AbsurdIndex
AbsurdTerm Config Gap NoSnapshot SnapshotOffLog TermAheadOfVote TermFalls] Status Term {next}
Timestamp TransferRefusal [AlreadyLeads InFlight NotAVoter NotAlive NotLeader] VoteRefusal
[AlreadyVoted LogBehind] Write {detached detached_snapshot entries group hard_state into_receipt
mark snapshot truncate_from} }

released! { raft_sim => bytes fastrand }
released! { raft_sim::campaign => Broken Campaign {new} Failure Outcome {add} Progress quietly }
released! { raft_sim::checker => Checker {elections forgo_spec new on_death on_read_started on_taken
open_fate} }
released! { raft_sim::cluster => Cluster Effects Member WALL_CLOCK_AHEAD_MAX n }
released! { raft_sim::digest_machine => DigestMachine }
released! { raft_sim::history => End [Answered Open Refused] Freshness [AtLeast Lease Linearizable
Stale] History {operations} Record Request [Read Write] }
released! { raft_sim::linearizability => Explanation Model Operation OperationOf Verdict [Illegal
Linearizable Unknown] {into_result} by_key check }
released! { raft_sim::machine => Bytes LogPosition {ZERO new} Operation [Query Write] RestoreError
StateMachine Timestamp Words [Answer Command Query Response] {bytes} Workload digest_of }
released! { raft_sim::reference => Reference }
released! { raft_sim::registers => RegisterMachine Registers }
released! { raft_sim::replica => Applied Replica }
released! { raft_sim::shrink => Parting Shrinking [Small Survives Unstable] Shrunk {in_short}
Unstable shrink }
released! { raft_sim::simulation => Counts Interventions Kind [AbsurdTerm BackAtOnce Bridge Chain
ChangeDuringSnapshot ClockBurst ClockJump ClockPace ClockWrong DeafForEver DownForEver EntryGaps
FalseAlarm FileEmpty FileExtra FileLeftover FileMissing FileOlder FileRenamed FileTruncated Flap
FlappingForEver FullDisks FullForEver Grown Halves ImageRestored Isolation Late
LateAcrossRestart LeaderRemoved LeftBehind Links Lull Majorities MuteForEver OneWay OverdueTimer
Pause PausedForEver ReAdded RemovedSender ReplacedWhileDown Replay SecondLeader SectorBad
SectorMisplaced SectorStale SectorUnreadable Shrunk SlowForEver SlowLeaderDisk SlowLink
SnapshotStorm StaleForEver StaleIncarnation Storm TimerBurst UnknownSender WrongGroup] {ALL
about name} Listener Moment [Committed Compacted JointBegun JointCommitted JointEnded PeerReborn
Promoting ReadRoundOpen SnapshotCut SnapshotFetched SnapshotInstalled TimeoutNowSent
TransferStarted VoteRefused VoteUnsent] {ALL about name} Options {of_seed} Plan {new} Report
{add count counts disk_faults sections} Section Simulation Watch }
released! { raft_sim::simulation::clients => ClientOptions RETRY_MAX }
released! { raft_sim::spec => Cause [Operator Poll Progress Propose Receive SnapshotHeld Timer] {of}
Spec {end observe send start} View }
released! { raft_sim::storage => Storage }
released! { raft_sim::storage::durable => Durable {append compact contains drop_log_without_snapshot
empty holds install keep last make_way of restored vote write} }
released! { raft_sim::storage::memory => Disk {complete damage empty persist_first} Queued digest }
released! { raft_sim::storage::shipping => Progress [Done NoSpace] Store {empty fails_for_good
faults_met holds_snapshot image installs_next is_cut_off is_damaged is_suspect mark meddle
note_rolls put_back rot scrub take_receipts waiting work} Tally }
released! { raft_sim::transcript => change entries event log proposal read read_refused shows status
write }

released! { raft_wal => CLUSTER_BYTES_MAX Completion [Damaged Durable Failed] Damage Disk DiskFile
FORMAT_VERSION FileDisk {open} Identity JOURNAL_HALF_BYTES JOURNAL_HALF_BYTES_MIN Log {append
close compact is_marked mark next_scrub offer_spare open rewrite scrubbed snapshots spare_failed
spare_wanted sync} OpenError [BadConfig Corrupt ForeignDirectory GroupInUse Io Locked Shared
UnsupportedVersion] {is_disk_failure is_safety_refusal kind} OpenErrorKind [DiskFailure
Misconfigured SafetyRefusal] Opened OpenedLog RecoveryReport Repair [Entries None Snapshot]
SEGMENT_BYTES_MAX SEGMENT_BYTES_MIN ScrubJob Scrubbed {bytes damage} SharedDisk {directory group
on open stats} SharedDiskStats SnapshotReader SnapshotStore {create held open read_chunk store}
SnapshotWriter {finish write} Space [Ample Low] Spare SpareJob {run} Wal {backlog_bytes bytes_of
close compact rewrite room_bytes snapshots space stats submit} WalConfig WalError [Disk NoSpace
Poisoned Refused WriterPanicked] {is_no_space} WalStats }
released! { raft_wal::inspect => DescribedSnapshot Fate [PutAside Removed Stays WrittenAgain]
FileKind [Foreign Identity Lock PutAside Replaced Segment Snapshot Temporary Unreadable]
FileSummary IdentitySummary Inspection {is_sound} Inspector {accepting_data_loss bytes identity
inspect segments snapshots} LocatedRecord Opening Record [Compacted Entry HardState Reset Seal
Truncate] SegmentContent {into_records} SegmentSummary Segments {replaced} Start [Begin Open
Refuse] }
released! { raft_wal::sim => Cost Damage [Extend FlipBit Garbage Misplaced Overwrite Stale Truncate
Unreadable Zeros] {random} Fault [Error Full Interrupted LostSector LostWrite MisplacedInFile
MisplacedInOther PowerCut Slow] FaultRule {after always files new on one_in times} Latency
Operation [Create List Open Read Remove Rename Sync SyncDirectory Write] {CHANGES LOOKS}
PowerCut PowerCuts {is_exhaustive} SimDisk {add_fault clear_faults crash damage duplicate
for_this_life forget_cache fork inject make_room names new power_cuts put read rename_at_rest
restart set_capacity set_latency shorten_reads shorten_writes stats take take_cost unsynced
used_bytes} SimStats Unsynced [Create Remove Rename Sector] }
