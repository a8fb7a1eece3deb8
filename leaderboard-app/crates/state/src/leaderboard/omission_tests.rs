//! Version 9 of commands: what a request leaves out stays, and erasures leave a mark.

use bytes::Bytes;

use super::test_cluster::*;
use crate::board::Submission;
use crate::erasure_mark::ErasureMark;
use crate::log::codec::Logged;
use crate::log::command::{Action, Command, Presence};
use crate::outcome::{Applied, Refusal};
use crate::rules::RulesChange;
use crate::types::Score;
use crate::version::Version;

fn correct(season: Option<&str>, keeps_metadata: bool) -> Action<'_> {
    let score = Submission { player: "ann", score: Score::new(2).unwrap(), metadata: None };
    Action::SetScore { board: "b", season, score, keeps_metadata }
}

fn ann(cluster: &Cluster, season: Option<&str>) -> (i64, Option<String>) {
    let board = cluster.state.board(&id("b")).unwrap();
    let scores = season.map_or(board.all_time(), |it| board.season(it).unwrap().scores());
    let row = scores.any_row_of("ann").unwrap();
    (row.place.score.get(), row.metadata.map(str::to_owned))
}

/// Replaces the rules by the same ones without the named season, and lists these bits as omitted.
fn drop_season(cluster: &Cluster, version: u8, omitted: u8) -> Bytes {
    let rules = cluster.state.board(&id("b")).unwrap().rules();
    let rules =
        RulesChange { season: Some(None), resets_extra: true, ..RulesChange::basic_of(rules) };
    let action = Action::SetBoard { board: "b", presence: Presence::Either, rules };
    let plain = Command::from(action).encode(Version::V9);
    [&[version, 3, 0, 0, 0, 0x20, omitted], &plain[6..]].concat().into()
}

#[test]
fn correction_keeps_metadata_only_if_it_says_so() {
    for season in [None, Some("summer")] {
        for (keeps, metadata) in [(true, Some("1".to_owned())), (false, None)] {
            let mut cluster = Cluster::new();
            cluster.apply(correct(season, keeps)).unwrap();
            assert_eq!(ann(&cluster, season), (2, metadata), "{season:?}");
        }
    }
}

#[test]
fn correction_keeps_metadata_of_hidden_row_beyond_lowered_limit() {
    let mut cluster = Cluster::new();
    let rules = RulesChange { metadata_bytes_max: Some(0), ..RulesChange::default() };
    cluster.apply(Action::SetBoard { board: "b", presence: Presence::Present, rules }).unwrap();
    cluster.apply(Action::HidePlayer { player: "ann", reason: "why" }).unwrap();
    cluster.apply(correct(None, true)).unwrap();
    assert_eq!(ann(&cluster, None), (2, Some("1".to_owned())));
}

#[test]
fn correction_that_keeps_metadata_is_refused_before_version_9() {
    for version in [Version::V8, Version::V9] {
        let mut cluster = Cluster::in_version(Version::V8);
        assert_eq!(cluster.apply_in(version, correct(None, true)), Err(Refusal::Unreadable));
    }
}

#[test]
fn replacement_of_rules_ends_season_only_if_it_names_it() {
    let (with_season, without) = (0x78, 0x79);
    let mut cluster = Cluster::in_version(Version::V9);
    for (omitted, outcome) in [
        (without, Err(Refusal::InvalidRules)),
        (with_season, Ok(Applied::BoardChanged)),
        (without, Ok(Applied::BoardChanged)),
    ] {
        assert_eq!(cluster.apply_bytes(drop_season(&cluster, 9, omitted)), outcome);
    }
}

#[test]
fn omitted_rules_are_readable_only_in_version_9() {
    let cluster = Cluster::new();
    let is_readable = [8, 9, 10].map(|it| Logged::decode(&drop_season(&cluster, it, 1)).is_ok());
    assert_eq!(is_readable, [false, true, false]);
}

#[test]
fn kept_metadata_round_trips_and_is_same_request_as_in_version_8() {
    let [new, old] = [true, false].map(|it| Command { key: Some("k"), ..correct(None, it).into() });
    let bytes = [new.encode(Version::V9), old.encode(Version::V8)];
    let [read, old] = bytes.each_ref().map(|it| Logged::decode(it).unwrap());
    assert_eq!((&read.command, read.asked()), (&new, old.asked()));
}

#[test]
fn version_9_has_fixed_bytes() {
    let bytes = b"\x09\x09\x00\x00\x00\x00\x01b\x00\x03ann\x02\0\0\0\0\0\0\0\x00\x01";
    assert_eq!(&Command::from(correct(None, true)).encode(Version::V9)[..], bytes);
}

#[test]
fn erasure_mark_follows_only_erasures() {
    let mut cluster = Cluster::new();
    cluster.apply(Action::RemovePlayer { board: Some("b"), player: "cat" }).unwrap();
    assert_eq!(cluster.state.erasure_mark(), Some(ErasureMark::default()));
    for player in ["ann", "nobody"] {
        let _ = cluster.apply(Action::RemovePlayer { board: None, player });
        assert_eq!(cluster.state.erasure_mark().unwrap().index.0, cluster.index, "{player}");
    }
}

#[test]
fn erasure_mark_of_upgraded_cluster_is_its_first_raise() {
    let mut cluster = Cluster::in_version(Version::V8);
    assert_eq!(cluster.state.erasure_mark(), None);
    let raise = cluster.index + 1;
    for _ in 0..2 {
        cluster.apply(Action::RaiseVersion).unwrap();
        assert_eq!(cluster.state.erasure_mark().unwrap().index.0, raise);
    }
}

#[test]
fn repeated_ban_keeps_reason_from_version_9_on() {
    for (version, kept) in [(Version::V8, None), (Version::V9, Some("why"))] {
        let mut cluster = Cluster::in_version(version);
        for reason in [Some("why"), None] {
            let ban = Action::Ban { player: "ann", reason, keeps_scores: reason.is_some() };
            cluster.apply_in(version, ban).unwrap();
        }
        assert_eq!(cluster.state.ban_of("ann").unwrap().reason.as_deref(), kept);
    }
}
