use proptest::prelude::*;

use super::*;

fn snapshot(ranking: &str, rows: &[(usize, u8, i64)]) -> String {
    let row = |&(rank, player, score): &_| {
        format!(r#"{{"rank":{rank},"player":"\"{player}","score":{score},"new":1e2}}"#)
    };
    let rows = rows.iter().map(row).collect::<Vec<_>>().join(",");
    format!(r#"{{"index":7,"season":"all","ended":false,"ranking":"{ranking}","rows":[{rows}]}}"#)
}

fn parse(json: &str) -> List<RelayedRow> {
    List::from_snapshot(json).unwrap().1
}

fn list(rows: &[(u8, i64)]) -> List<RelayedRow> {
    let rows: Vec<_> = rows.iter().map(|&(player, score)| (1, player, score)).collect();
    parse(&snapshot("ordinal", &rows))
}

fn data(event: &[u8]) -> &str {
    str::from_utf8(event).unwrap().split_once("data: ").unwrap().1.trim_end()
}

fn any_rows() -> impl Strategy<Value = Vec<(u8, i64)>> {
    prop::collection::btree_map(0..9_u8, 0..2_i64, 0..8).prop_map(Vec::from_iter).prop_shuffle()
}

proptest! {
    #[test]
    fn delta_between_any_lists_leads_to_the_second(from in any_rows(), to in any_rows()) {
        let (from, to) = (list(&from), list(&to));
        let (index, got, _) = from.after_delta(data(&to.encode_change(2, &from))).unwrap();
        prop_assert_eq!((index, got), (2, to));
    }
}

#[test]
fn snapshot_with_ties_is_encoded_as_it_came() {
    for (ranking, tied, last) in [("ordinal", 2, 3), ("competition", 1, 3), ("dense", 1, 2)] {
        let json = snapshot(ranking, &[(1, 0, 9), (tied, 1, 9), (last, 2, 5)]);
        assert_eq!(data(&parse(&json).encode_snapshot(7)), json);
    }
}

#[test]
fn fields_in_any_order_are_understood() {
    let json = r#"{"rows":[{"score":3,"rank":9,"player":"a"}],"ranking":"dense","index":7}"#;
    let delta = r#"{"rows":[{"player":"b","at":0,"score":4}],"gone":[],"index":8}"#;
    let (index, list, positions) = parse(json).after_delta(delta).unwrap();
    assert_eq!((index, positions), (8, vec![0]));
    let rows = r#"[{"rank":1,"player":"b","score":4},{"rank":2,"score":3,"player":"a"}]}"#;
    assert!(data(&list.encode_snapshot(8)).ends_with(rows));
}

#[test]
fn delta_beyond_end_of_list_is_refused() {
    let delta = r#"{"index":2,"gone":[],"rows":[{"at":2,"player":"a","score":1}]}"#;
    assert_eq!(list(&[(0, 1)]).after_delta(delta), None);
}

#[test]
fn change_of_the_head_needs_a_snapshot() {
    let events = |from: fn(&mut Head), to: fn(&mut Head)| {
        let (mut before, mut now) = (list(&[(0, 1)]), list(&[(0, 2)]));
        from(&mut before.head);
        to(&mut now.head);
        let events = now.encode_change(2, &before);
        str::from_utf8(&events).unwrap().lines().take(2).collect::<String>()
    };
    let resync = |why| format!(r#"event: resyncdata: {{"why":"{why}"}}"#);
    assert_eq!(events(|_| {}, |it| it.ranking = "dense".into()), resync("board_replaced"));
    assert_eq!(events(|_| {}, |it| it.season = "s-2".into()), resync("season_over"));
    assert_eq!(events(|_| {}, |it| it.ended = true), resync("season_over"));
    assert_eq!(events(|it| it.ended = true, |_| {}), "event: snapshotid: 2");
    assert_eq!(events(|it| it.sealed = true, |it| it.sealed = true), "event: snapshotid: 2");
    assert_eq!(events(|it| it.ended = true, |it| it.ended = true), "event: deltaid: 2");
}

#[test]
fn resync_ends_stream_only_if_its_reason_is_deletion() {
    for (data, ends) in [
        (r#"{"why":"board_deleted"}"#, Some(true)),
        (r#"{"new":1, "why": "season_deleted"}"#, Some(true)),
        (r#"{"why":"too_old"}"#, Some(false)),
        (r#"{"why":"board_replaced"}"#, Some(false)),
        (r#"{"why":"season_over","season":"not_deleted"}"#, Some(false)),
        (r#"{"why":"player_deleted"}"#, None),
        ("[]", None),
    ] {
        assert_eq!(ResyncReason::decode(data).map(ResyncReason::ends_stream), ends, "{data}");
    }
}
