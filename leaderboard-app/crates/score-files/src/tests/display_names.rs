//! The column with display names.

use super::*;

/// Each row as `player=score:name`, with `!` before a refused name.
fn named(file: &str, column: &str, player_column: Option<&str>) -> Result<String, String> {
    let options = Options {
        name_column: Some(column.to_owned()),
        player_column: player_column.map(str::to_owned),
        ..Options::default()
    };
    let mut rows = Vec::new();
    let survey = Survey::read(Input::Text(Cursor::new(file)), options, |row| {
        let row = row.unwrap();
        let name = row.display_name.map_or_default(|name| {
            format!("{}{}", if name.refusal.is_some() { "!" } else { "" }, name.text)
        });
        rows.push(format!("{}={}:{name}", row.player, row.score));
    });
    survey.map(|_| rows.join(" ")).map_err(|stop| stop.to_string())
}

#[test]
fn name_column_is_found_by_heading_number_or_path() {
    for (file, column, player_column) in [
        ("player,score,Shown As\nu1,5,\nu2,7, Zoe\u{308} \n", "shown_as", None),
        ("player;nick;score\nu1;;5\nu2;Zoë;7\n", "2", None),
        ("id,name,score\nu1,,5\nu2,Zoë,7\n", "name", Some("id")),
        (r#"[{"player":"u1","score":5},{"player":"u2","score":7,"Nick":"Zoë"}]"#, "nick", None),
        (
            r#"{"u1":{"score":5,"a":{"b":null}},"u2":{"score":7,"a":{"b":"Zoë"}}}"#,
            "a.b",
            Some("key"),
        ),
    ] {
        assert_eq!(named(file, column, player_column).as_deref(), Ok("u1=5: u2=7:Zoë"), "{file}");
    }
}

#[test]
fn bad_name_is_refused_without_its_row() {
    let table = "player,score,nick\na,1,#N/A\nb,2,\"#N/A\"\nc,4,x\u{200b}\nd,8,\"two\nlines\"\n";
    let rows = "a=1:!#N/A b=2:#N/A c=4:!x\u{200b} d=8:!two\nlines";
    assert_eq!(named(table, "nick", None).as_deref(), Ok(rows));

    let json = r#"[{"player":"a","score":1,"nick":true},{"player":"b","score":2,"nick":7}]"#;
    assert_eq!(named(json, "nick", None).as_deref(), Ok("a=1:!true b=2:7"));
}

#[test]
fn name_column_that_is_missing_or_taken_is_a_question() {
    for (file, column, advice) in [
        ("player,score\nu1,5\n", "nick", r#"one of "player", "score""#),
        ("player,score\nu1,5\n", "3", r#"there is no column "3""#),
        ("player,score\nu1,5\n", "score", "has the scores"),
        ("id,name,score\nu1,Ann,5\n", "name", r#"add --player-column "id""#),
        (r#"[{"id":"u1","name":"Ann","score":5}]"#, "name", r#"add --player-column "id""#),
        (r#"[{"player":"u1","score":5}]"#, "nick", r#"there is no column "nick""#),
        ("u1: 5\nu2: 7\n", "nick", "needs a table or JSON"),
    ] {
        let question = named(file, column, None).unwrap_err();
        assert!(question.contains(advice), "{file}: {question}");
    }
}

#[test]
fn name_in_text_formula_is_no_rounded_number() {
    let file = "player,score,nick\nu1,5,=\"1E+16\"\n";
    assert_eq!(named(file, "nick", None).as_deref(), Ok("u1=5:1E+16"));
}

#[test]
fn list_of_refused_rows_keeps_names() {
    let mut list = bad_rows_header(None, true).into_bytes();
    let display_name = DisplayName::from_json(r#""007""#);
    let row = BadRow { player: "u1".into(), score: "5".into(), display_name, ..BadRow::default() };
    row.write_csv(true, &mut list);

    let list = String::from_utf8(list).unwrap();
    assert_eq!(named(&list, DISPLAY_NAME_COLUMN, None).as_deref(), Ok("u1=5:007"));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    #[test]
    fn exported_display_names_round_trip(
        name in "[-=+@'\"a,;|1eë＝#!]{1,6}|total|#N/A|#REF!|1E\\+16|true",
        for_spreadsheet: bool,
    ) {
        for format in [Format::Csv, Format::Tsv, Format::Json, Format::Jsonl] {
            let is_table = matches!(format, Format::Csv | Format::Tsv);
            let begin = if for_spreadsheet && is_table { Writer::for_spreadsheet } else { Writer::new };
            let columns = ExtraColumns { rank: true, display_name: true, metadata: false };
            let line = Line { rank: 1, player: &name, display_name: Some(&name), ..Line::default() };
            let mut file = Vec::new();
            let mut writer = begin(format, columns, &mut file);
            writer.write_row(&line, &mut file);
            writer.finish(&mut file);

            let file = String::from_utf8(file).unwrap();
            let read = named(&file, DISPLAY_NAME_COLUMN, None);
            prop_assert_eq!(read, Ok(format!("{name}=0:{name}")), "{}", file);
        }
    }
}
