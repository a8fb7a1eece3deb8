//! Each format in the forms in which people have it.

use std::io::Cursor;

use leaderboard_app_state::ranking::standings::Line;
use proptest::prelude::*;

use super::*;

mod advice;
mod display_names;
mod inference;

fn open<R: io::Read + io::Seek>(from: R, options: Options) -> Result<Reader<R>, RowError> {
    let mut input = Input::Text(from);
    let plan = plan::ReadingPlan::of(&mut input, options)?;
    Reader::with_plan(input, plan)
}

/// The players and scores of a file, and the lines and reasons of what is not taken.
fn read_with(file: impl AsRef<[u8]>, hints: Options) -> (Vec<(String, i64)>, Vec<String>) {
    let (mut rows, mut faults) = (Vec::new(), Vec::new());
    match open(Cursor::new(file.as_ref()), hints) {
        Err(fault) => faults.push(fault.to_string()),
        Ok(reader) => {
            for row in reader {
                match row {
                    Ok(row) => rows.push((row.player, row.score.get())),
                    Err(fault) => faults.push(fault.to_string()),
                }
            }
        }
    }
    (rows, faults)
}

fn read(file: impl AsRef<[u8]>) -> (Vec<(String, i64)>, Vec<String>) {
    read_with(file, Options::default())
}

/// The rows of every file here.
fn expected_rows() -> Vec<(String, i64)> {
    [("alice", 12_500_000), ("zoë", -3), ("Smith, J", 42)]
        .map(|(name, n)| (name.to_owned(), n))
        .into()
}

#[track_caller]
fn assert_expected_rows(file: impl AsRef<[u8]>) {
    assert_eq!(read(file), (expected_rows(), vec![]));
}

const PLAIN: &str = "player,score\nalice,12500000\nzoë,-3\n\"Smith, J\",42\n";

#[test]
fn tables_parse_in_all_spreadsheet_dialects() {
    assert_expected_rows(PLAIN);
    assert_expected_rows(PLAIN.replace('\n', "\r\n"));
    assert_expected_rows(PLAIN.replace('\n', "\r"));
    assert_expected_rows(PLAIN.trim_end());
    assert_expected_rows(format!("\u{feff}{PLAIN}"));
    assert_expected_rows(PLAIN.replace('\n', "\n\n , \n"));
    assert_expected_rows(format!("Best players,\nas of Monday,\n\n{PLAIN}"));
    assert_expected_rows(PLAIN.replace("player,score", "Name , POINTS "));
    assert_expected_rows(PLAIN.replace("12500000", "1.25E7"));
    assert_expected_rows(PLAIN.replace("12500000", "\"12,500,000\""));
    assert_expected_rows(PLAIN.replace("12500000", " 12500000.00 "));
    assert_expected_rows(PLAIN.replace("alice,", "=\"alice\","));
    assert_expected_rows(
        "sep=;\nrank;Points;Name\n1;12.500.000;alice\n2;\u{2212}3;zoë\n3;42,0;Smith, J\n",
    );
    assert_expected_rows(
        "\"Player\"\t\"Score\"\t\"Country\"\nalice\t12 500 000\tfr\nzoë\t-3\t\nSmith, J\t42\t\n",
    );
    assert_expected_rows(
        "| player | score |\n|:---|---:|\n| alice | 12500000 |\n| zoë | -3 |\n| Smith, J | 42 |\n",
    );
    assert_expected_rows("alice;12500000\nzoë;-3\nSmith, J;42\n");
    assert_expected_rows("alice;12500000,0\nzoë;-3,0\n\"Smith, J\";42,0\n");
    assert_expected_rows("```csv\nplayer,score\nalice,12500000\nzoë,-3\n\"Smith, J\", 42\n```\n");
}

#[test]
fn encoding_is_detected_or_must_be_specified() {
    let utf16 = |text: &str, swap: bool| -> Vec<u8> {
        let bytes = |unit: u16| if swap { unit.to_be_bytes() } else { unit.to_le_bytes() };
        text.encode_utf16().flat_map(bytes).collect()
    };
    for swap in [false, true] {
        assert_expected_rows(utf16(&format!("\u{feff}{PLAIN}"), swap));
        let (rows, faults) = read(utf16(PLAIN, swap));
        assert!(rows.is_empty() && faults[0].contains("--encoding utf-16le"), "{faults:?}");
        let encoding = Some(if swap { "utf-16be" } else { "utf-16le" }.to_owned());
        let named = Options { encoding, ..Options::default() };
        assert_eq!(read_with(utf16(PLAIN, swap), named), (expected_rows(), vec![]));
    }
    let latin: Vec<u8> = PLAIN.chars().map(|c| u8::try_from(u32::from(c)).unwrap()).collect();
    let (rows, faults) = read(&latin);
    assert_eq!((rows.len(), faults.len()), (1, 1));
    assert!(faults[0].starts_with("line 3: it is not UTF-8: ") && faults[0].contains("--encoding"));
    let hints = || Options { encoding: Some("windows-1252".to_owned()), ..Options::default() };
    assert_eq!(read_with(&latin, hints()), (expected_rows(), vec![]));
    assert_eq!(read_with(format!("\u{feff}{PLAIN}"), hints()), (expected_rows(), vec![]));
    // The closing quote is between the two bytes of an é.
    let (rows, faults) = read(b"player,score\n\"\xc3\"\xa9,1\n");
    assert_eq!((rows.len(), faults.len()), (0, 1));
    assert!(faults[0].starts_with("line 2: it is not UTF-8: "), "{faults:?}");
    for other in [&b"PK\x03\x04..."[..], b"\x1f\x8b\x08\0", b"", b"\n\n"] {
        let (rows, faults) = read(other);
        assert!(
            rows.is_empty() && faults.len() == 1 && faults[0].starts_with("line 1: "),
            "{faults:?}"
        );
    }
}

#[test]
fn json_parses_in_every_layout() {
    let rows = [
        r#"{"player":"alice","score":12500000,"metadata":{"car":"[red"}}"#,
        r#"{ "Points": "-3", "Name": "zo\u00eb" }"#,
        r#"{"score":4.2e1,"id":7,"player":"Smith, J"}"#,
    ];
    assert_expected_rows(rows.join("\n"));
    assert_expected_rows(rows.join("\r\n\r\n"));
    assert_expected_rows(format!("```json\n{},\n```\n", rows.join(",\n")));
    assert_expected_rows(format!("// of Monday\n{}\n", rows.join("\n")));
    assert_expected_rows(format!("# of Monday\n[{}]", rows.join(",")));
    assert_expected_rows(format!("[\n  {}\n]\n", rows.join(",\n  ")));
    assert_expected_rows(format!("{{\"a[\":[1],\"rows\":[{}],\"next\":null}}", rows.join(",")));
    assert_expected_rows(format!("{{\n  \"scores\": [\n{}\n]\n}}", rows.join(",\n")));
    assert_expected_rows(rows.join("\n").replace(",\"", ",\n\""));
    assert_expected_rows(r#"[["alice","12500000"],["zoë",-3],["Smith, J",42]]"#);
    let (good, faults) = read(format!("{}\n{{\"player\":\n{}\n", rows[0], rows[1]));
    assert_eq!(good, expected_rows()[..2]);
    assert!(
        faults.len() == 1 && faults[0].starts_with("line 2: it is not a JSON object"),
        "{faults:?}"
    );
    assert_eq!(read("[]").0, []);
    let pages =
        |first: &str, second: &str| format!("{}{first}{}{second}", rows[0], rows[1..].join(","));
    assert_expected_rows(format!("[{}]", pages("]\n\n[", "]\n")));
    assert_expected_rows(format!(
        "{{\"rows\":[{}",
        pages("],\"next\":\"a]\\\"\"}\n{\"rows\":[", "],\"x\":[1]}")
    ));
    assert_expected_rows(format!(
        "{{\"rows\":[{}]}}\n{{\"rows\":[],\"next\":null}}",
        rows.join(",")
    ));
    assert_expected_rows("[\"alice\",12500000]\n[\"zoë\",-3]\n[\"Smith, J\",42]");
    let (good, faults) = read(format!("[{}]\n{}", rows[0], rows[1]));
    assert!(good.is_empty() && faults[0].contains("several places"), "{faults:?}");
}

#[test]
fn redis_output_parses_in_pipe_and_terminal_form() {
    assert_expected_rows("alice\n12500000\nzoë\n-3\nSmith, J\n42\n");
    assert_expected_rows("alice \r12500000 \rzoë\r-3\rSmith, J\r42\r");
    assert_expected_rows("alice\n1.25e+07\nzoë\n-3\nSmith, J\n42");
    assert_expected_rows(
        "1) \"alice\"\n2) \"12500000\"\n3) \"zo\\xc3\\xab\"\n4) \"-3\"\n5) \"Smith, J\"\n6) \"42\"\n",
    );
    assert_expected_rows(
        "127.0.0.1:6379> zrange k 0 -1 withscores\n1) 1) \"alice\"\n   2) (double) 12500000\n\
         2) 1) \"zo\\xc3\\xab\"\n   2) (double) -3\n3) 1) \"Smith, J\"\n   2) (double) 42\n",
    );
    let (rows, faults) = read("alice\n1\nbob\n2\nzoë\n");
    assert_eq!((rows.len(), faults.len()), (2, 1));
    assert!(faults[0].contains("missing"), "{faults:?}");
    assert!(read("alice\n1.5\nbob\n2\n").1[0].contains("--scale"));
    let (rows, faults) = read("7\n10\n\nbob\n20\n\n\n");
    assert_eq!((rows.len(), faults.len()), (2, 0), "an empty line between two outputs: {faults:?}");
    for number in ["20", "1.5"] {
        let (rows, faults) =
            read_with(format!("7\n10\n\n{number}\n8\n30\n"), options("format=redis"));
        assert_eq!(rows, [("7".to_owned(), 10)], "this may be a player or a score: {number}");
        assert!(faults[0].contains("a player without a name"), "{faults:?}");
    }
}

#[test]
fn bad_rows_are_skipped_and_reported_by_line() {
    let file =
        "player,score\nalice,10\n,5\nbob,\nbob,many\nbob,1e99\n\"a\nb\",1\nbob,7\nTotal,23\n";
    let (rows, faults) = read(file);
    assert_eq!(rows, [("alice".to_owned(), 10), ("bob".to_owned(), 7)]);
    let lines: Vec<&str> = faults.iter().map(|fault| fault.split(':').next().unwrap()).collect();
    assert_eq!(lines, ["line 3", "line 4", "line 5", "line 6", "line 7", "line 10"], "{faults:?}");
}

#[test]
fn ambiguous_file_is_rejected_with_hint() {
    for (file, line, option) in [
        ("player;score\na;1.234\nb;1\n", "line 2: ", "--decimal-mark"),
        ("user,name,score\na,b,1\n", "line 1: ", "--player-column \"user\""),
        ("score\n5\n6\n7\n", "line 1: ", "no columns with players"),
        ("1,2\n3,4\n", "line 1: ", "--player-column 1 --score-column 2"),
        ("player,score\n\"a,1\nb,2\n", "line 2: ", "quotation mark"),
    ] {
        let (rows, faults) = read(file);
        assert!(rows.is_empty() && faults.len() == 1, "{file}: {rows:?}, {faults:?}");
        assert!(faults[0].starts_with(line) && faults[0].contains(option), "{faults:?}");
    }
    let hints = Options { decimal_mark: Some(DecimalMark::Comma), ..Options::default() };
    assert_eq!(read_with("player;score\na;1.234\n", hints).0, [("a".to_owned(), 1234)]);
    let column = |player: &str, score: &str| Options {
        player_column: Some(player.to_owned()),
        score_column: Some(score.to_owned()),
        ..Options::default()
    };
    assert_eq!(
        read_with("1,2\n3,4\n", column("2", "1")).0,
        [("2".to_owned(), 1), ("4".to_owned(), 3)]
    );
    let file = "user,name,wins,score\na,b,1,2\n";
    assert_eq!(read_with(file, column("name", "wins")).0, [("b".to_owned(), 1)]);
}

#[test]
fn column_numbers_are_not_matched_against_data_rows() {
    let rows = [("a".to_owned(), 12), ("b".to_owned(), 3)];
    for (file, player, score) in [
        ("a,12,1\nb,3,2\n", "1", "2"),
        ("3,a,12\n2,b,3\n", "2", "3"),
        ("Name,2024,2025,3\na,1,12,7\nb,2,3,8\n", "Name", "2025"),
        ("Name,2024,2025,3\na,1,12,7\nb,2,3,8\n", "1", "2025"),
        ("Results 2026;;\nName;Runde 1;Runde 2\na;1;12\nb;2;3\n", "1", "3"),
        ("Exported,Monday\nName,2024,2025\na,1,12\nb,2,3\n", "Name", "2025"),
        ("Name,2024,2025\na,1,12\nb,2,3\n", "1", "3"),
        ("Name;Punkte\na;12,00\nb;3,00\n", "1", "2"),
        (",score,deaths\na,12,1\nb,3,2\n", "1", "score"),
        // The options of the file, and its list of refused rows.
        ("line,reason,player,score,metadata\n2,no number,a,12,\n3,no number,b,3,\n", "1", "2"),
    ] {
        let hints = Options {
            player_column: Some(player.to_owned()),
            score_column: Some(score.to_owned()),
            ..Options::default()
        };
        assert_eq!(read_with(file, hints), (rows.to_vec(), vec![]), "{file}");
    }
    let by_number = |file: &str| {
        let [player_column, score_column] = [Some("1".to_owned()), Some("2".to_owned())];
        let hints = Options { player_column, score_column, ..Options::default() };
        Survey::read(Input::Text(Cursor::new(file)), hints, drop)
            .unwrap()
            .reading
            .contains("after line 1")
    };
    assert_eq!([by_number("a,slow\nb,3\n"), by_number("a,12\nb,3\n")], [true, false]);
}

/// Another column with numbers must not take the place of the one that was asked for.
#[test]
fn missing_selected_column_is_reported() {
    let read = |file: &str, player: Option<&str>, score: Option<&str>| {
        let [player_column, score_column] = [player, score].map(|it| it.map(str::to_owned));
        read_with(file, Options { player_column, score_column, ..Options::default() })
    };
    for (file, player, score, missing) in [
        ("name,deaths\na,1\nb,2\n", None, Some("kills"), "kills"),
        ("nick,deaths\na,1\nb,2\n", Some("nikc"), Some("deaths"), "nikc"),
        ("a,1\nb,2\n", None, Some("3"), "3"),
        ("Name,Points\na,12\nb,3\nc,7\n", Some("1"), Some("3"), "3"),
        ("a,3\nb,5\n", Some("1"), Some("3"), "3"),
    ] {
        let (rows, faults) = read(file, player, score);
        assert!(rows.is_empty() && faults[0].contains(&format!("{missing:?}")), "{faults:?}");
    }
    for (file, player, score) in [
        ("a,1\nb,2\n", Some("1"), None),
        ("a,1\nb,2\n", Some("player"), Some("score")),
        ("Name,Zeitwert\na,1\nb,2\n", Some("Name"), None),
    ] {
        assert_eq!(
            read(file, player, score).0,
            [("a".to_owned(), 1), ("b".to_owned(), 2)],
            "{file}"
        );
    }
}

#[test]
fn metadata_array_is_not_mistaken_for_rows() {
    for metadata in [r#"[{"lap":1}]"#, r#"[["red",3]]"#] {
        for gap in ["", "\n"] {
            let row = format!(r#"{{"player":"a",{gap}"score":1,"metadata": {metadata}}}"#);
            assert_eq!(read(format!("{row}\n{row}\n")), (vec![("a".to_owned(), 1); 2], vec![]));
        }
    }
}

/// Options from words such as `scale=1000`.
fn options(words: &str) -> Options {
    let mut options = Options::default();
    for (name, value) in words.split(' ').filter_map(|word| word.split_once('=')) {
        match name {
            "format" => options.format = Format::from_str(value, false).ok(),
            "separator" => options.separator = Separator::from_str(value, false).ok(),
            "scale" => options.scale = value.parse().ok(),
            "board" => options.board_scale = value.parse().ok(),
            "times" => options.times = ValueEnum::from_str(value, false).ok(),
            "gaps" => options.gaps = ValueEnum::from_str(value, false).ok(),
            "totals" => options.totals = ValueEnum::from_str(value, false).ok(),
            "hidden" => options.hidden = ValueEnum::from_str(value, false).ok(),
            "mark" => options.decimal_mark = ValueEnum::from_str(value, false).ok(),
            "scored" => options.board_has_scores = true,
            "timed" => options.expects_times = true,
            "round" => options.round = true,
            "header" => options.header_lines = value.parse().ok(),
            "list" => options.list = Some(value.to_owned()),
            "player" => options.player_column = Some(value.to_owned()),
            _ => options.score_column = Some(value.to_owned()),
        }
    }
    options
}

/// The rows as `ada=41 bo=9 !3`, where line 3 is refused; or the question.
fn outcome(file: &str, words: &str) -> Result<String, String> {
    outcome_of(Input::Text(Cursor::new(file)), words)
}

pub(crate) fn outcome_of(input: Input<Cursor<&str>>, words: &str) -> Result<String, String> {
    let mut rows = Vec::new();
    let survey =
        Survey::read(input, options(words), |row| {
            rows.push(row.map_or_else(
                |it| format!("!{}", it.line),
                |it| format!("{}={}", it.player, it.score),
            ));
        });
    survey.map(|_| rows.join(" ")).map_err(|stop| stop.to_string())
}

/// A file, a part of the question about it, an answer, and the rows that it then has.
const TWO_READINGS: &[(&str, &str, &str, &str)] = &[
    (
        "Pilot,Team,Points\nAda Quill,Red,25\nBo Tern,Red,18\n",
        "--player-column \"Pilot\"",
        "player=Pilot",
        "Ada Quill=25 Bo Tern=18",
    ),
    (
        "Name,Elo,Wins\nada,2100,3\nbo,1900,40\n",
        "--score-column \"Elo\"",
        "score=Elo",
        "ada=2100 bo=1900",
    ),
    ("Name,Rank\nada,1\n", "\"Name\", \"Rank\"", "score=Rank", "ada=1"),
    ("id,name,score\n17,Sam,41\n23,Sam,9\n", "--player-column \"id\"", "player=id", "17=41 23=9"),
    ("900\n700\n400\n100\n", "--format redis", "format=redis", "900=700 400=100"),
    ("1) \"900\"\n2) \"700\"\n", "--format redis", "format=redis", "900=700"),
    ("name,time\nada,61.25\nbo,69\n", "--decimals 2", "scale=1000", "ada=61250 bo=69000"),
    ("name,time\nbo,69\nada,61.25\n", "--scale 1 ", "scale=1", "bo=69 !3"),
    (
        "name,time\nada,1:23.456\nbo,1:25.010\n",
        "--format time --decimals 3",
        "board=1000 timed=",
        "ada=83456 bo=85010",
    ),
    ("ada: 1:23.4\n", "--decimals 1", "board=10 timed=", "ada=834"),
    (
        "ada 1:23\n",
        "in --separator space (for the player \"ada\")",
        "separator=space scale=1",
        "ada=83",
    ),
    ("ada: 12,500,000\n", "--separator colon", "separator=colon", "ada=12500000"),
    ("bo 9\nada 3 41\n", "--separator space", "separator=space", "bo=9 ada 3=41"),
    ("41 ada\n9 bo\n", "--score-column", "score=1", "ada=41 bo=9"),
    (
        r#"{"easy":[{"name":"ada","score":17}],"hard":[{"name":"bo","score":40}]}"#,
        "--list \"hard\"",
        "list=hard",
        "bo=40",
    ),
    (
        r#"[{"level":1,"top":[["ada",17]]},{"level":2,"top":[["bo",40]]}]"#,
        "--list \"2.top\"",
        "list=2.top",
        "bo=40",
    ),
    (r#"{"easy":{"ada":17},"hard":{"bo":40}}"#, "--list \"easy\"", "list=easy", "ada=17"),
    (
        r#"{"name":"Week","total":1,"top":[{"name":"ada","score":4}]}"#,
        "--list \"top\"",
        "list=top",
        "ada=4",
    ),
    (
        r#"{"a":{"name":"Sam","score":4},"b":{"name":"Sam","score":9}}"#,
        "--player-column \"key\"",
        "player=key",
        "a=4 b=9",
    ),
    (
        r#"{"members":{"17":{"name":"ada","stars":4,"days":{"1":5}}}}"#,
        "\"stars\"",
        "score=stars",
        "ada=4",
    ),
    (r#"[{"name":"ada","elo":2100,"wins":3}]"#, "--score-column \"elo\"", "score=elo", "ada=2100"),
    (r#"[{"who":{"name":"ada"},"score":4}]"#, "\"who\"", "player=who.name", "ada=4"),
    (
        r#"{"name":"Cup","highscore":9,"top":[{"name":"ada","score":4}]}"#,
        "--list \"top\"",
        "list=top",
        "ada=4",
    ),
    (
        r#"{"meta":{"version":2},"top":{"ada":4,"bo":"DNF"}}"#,
        "--list \"top\"",
        "list=top",
        "ada=4 !1",
    ),
    (r#"{"ada":4,"bo":3,"stats":{"games":7}}"#, "--list \"stats\"", "list=stats", "games=7"),
    ("Name,Points,Total\nada,1,10\n", "--score-column \"Total\"", "score=Total", "ada=10"),
    (
        "{\"name\":\"Cup\",\"highscore\":9,\"top\":[\n{\"name\":\"ada\",\"score\":4}\n]}",
        "--list \"top\"",
        "list=top",
        "ada=4",
    ),
    (r#"{"name":{"0":"ada","1":"bo"},"score":{"0":4,"1":3}}"#, "records", "list=score", "0=4 1=3"),
    (r#"{"laps":{"7":4},"age":{"7":30},"who":{"7":"ada"}}"#, "records", "list=laps", "7=4"),
    (r#"{"error":"rate limited","code":429}"#, "--list \".\"", "list=.", "!1 code=429"),
    (r#"{"code":429,"data":null}"#, "--list \".\"", "list=.", "code=429 !1"),
    (r#"{"code":429,"errors":["slow"]}"#, "--list \".\"", "list=.", "code=429 !1"),
    (r#"{"error":{"code":429,"why":"x"}}"#, "--list \"error\"", "list=error", "code=429 !1"),
    ("[[41,17]]", "--player-column", "player=2 score=1", "17=41"),
];

#[test]
fn file_with_two_readings_names_the_option_that_decides() {
    let mut wrong = Vec::new();
    for &(file, asked, answer, rows) in TWO_READINGS {
        let (question, answered) = (outcome(file, ""), outcome(file, answer));
        if !question.as_ref().is_err_and(|it| it.contains(asked)) || answered.as_deref() != Ok(rows)
        {
            wrong.push(format!("{file}: {question:?}, {answered:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn file_with_one_reading_needs_no_option() {
    let mut wrong = Vec::new();
    for (file, rows) in [
        ("ada:41\nbo:9\n", "ada=41 bo=9"),
        ("Ada Quill: 41\nbo : -9\n", "Ada Quill=41 bo=-9"),
        ("Ada Quill   41\nbo 9\n", "Ada Quill=41 bo=9"),
        ("ada - 41\nbo - 9\n", "ada=41 bo=9"),
        ("ada = 41\n", "ada=41"),
        ("Name,Highscores\nada,41\n", "ada=41"),
        ("Name,Points,Wins\nada,41,3\n", "ada=41"),
        ("Name,Score,Total\nada,41,50\n", "ada=41"),
        ("name,score\nada,41\n\nName,Score\nbo,9\n", "ada=41 !4 bo=9"),
        ("name,score\nuser,DNF\n\nbo,DNF\nname,9\n", "!2 !4 name=9"),
        (r#"{"scores":{"ada":41},"countries":{"ada":"fr"}}"#, "ada=41"),
        ("Name,Laps\nada,41\n", "ada=41"),
        ("Rank,Name,Time\n1,ada,41\n", "ada=41"),
        ("player,score\nada,12,500\nbo,900,\n", "!2 bo=900"),
        ("player,score,note\nada,12,500,\nbo,900,\n", "!2 bo=900"),
        ("player,score\nada,x\nbo,9\nTotal,50\n", "!2 bo=9 !4"),
        ("player,score\n7.65E+016,2\n007,3\n", "!2 007=3"),
        ("[TSM]Bob\n30\nbob \n2\nbob\n1\n", "[TSM]Bob=30 bob =2 bob=1"),
        ("[1]\n30\nbo\n9\n", "[1]=30 bo=9"),
        ("{x}Bob,30\n", "{x}Bob=30"),
        ("[EU] Season 4\nname,score\nada,41\n", "ada=41"),
        (r#"{"data":{"Leaderboard":[{"DisplayName":"ada","StatValue":41}]}}"#, "ada=41"),
        (r#"{"paging":{"page":1,"total":1},"top":[{"name":"ada","score":41}]}"#, "ada=41"),
        (r#"{"ada":41,"bo":9}"#, "ada=41 bo=9"),
        (r#"{"version":2,"scores":{"ada":41}}"#, "ada=41"),
        (r#"{"ada":{"score":41},"bo":{"score":9}}"#, "ada=41 bo=9"),
        (
            r#"{"members":{"17":{"name":"ada","score":41},"23":{"name":"bo","score":9}}}"#,
            "ada=41 bo=9",
        ),
        (
            "{\"name\":\"ada\",\"score\":4100,\"badges\":[{\"name\":\"first blood\",\"points\":10}]}\n{\"name\":\"bo\",\"score\":900,\"badges\":[]}",
            "ada=4100 bo=900",
        ),
        (r#"[{"id":7,"name":null,"score":41},{"id":8,"name":null,"score":9}]"#, "!1 !1"),
        (r#"[{"id":7,"name":"ada","score":41},{"id":8,"score":9}]"#, "ada=41 !1"),
        (r#"[[41,"ada"]]"#, "ada=41"),
    ] {
        let read = outcome(file, "");
        if read.as_deref() != Ok(rows) {
            wrong.push(format!("{file}: {read:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    let members: String =
        (0..5000).map(|n| format!(r#""{n}":{{"name":"p{n}","score":1}},"#)).collect();
    assert!(outcome(&format!(r#"{{"members":{{{members}}}}}"#), "").unwrap().ends_with("p4999=1"));
}

#[test]
fn second_table_with_other_columns_stops_the_file() {
    for second in ["\nname,deaths", "name,deaths", "\nDeaths\nname,count", "\nteam,points"] {
        let stop = outcome(&format!("name,score\nada,10\n{second}\nada,300\n"), "").unwrap_err();
        assert!(stop.contains("another table"), "{second}: {stop}");
    }
}

#[test]
fn board_with_decimals_decides_the_scale_or_asks() {
    for (file, words, rows) in [
        ("name,time\nada,1:23.456\nbo,61.25\ncy,9.00\n", "", Some("ada=83456 bo=61250 cy=9000")),
        ("player,score\nbo,DNF\nada,1:23\n", "", Some("!2 ada=83000")),
        ("player,score,metadata\nada,61,\n", "", None),
        ("player,score\nada,69000\n", "timed=1", None),
        ("player,score\nada,69000\n", "scale=1", Some("ada=69000")),
        (r#"[{"player":"ada","score":61}]"#, "", None),
        ("ada\n61\nbo\n9\n", "", None),
        ("player,score\nada,0\n", "", Some("ada=0")),
        ("player,score\nada,0\nbo,61.5\n", "", Some("ada=0 bo=61500")),
        ("name,time\nada,61\nbo,61.5\n", "", None),
        ("name,time\nada,61\nbo,61.5\n", "scale=1000", Some("ada=61000 bo=61500")),
        ("player,score\nada,41.00\nbo,41.0\ncy,1.5\n", "", Some("ada=41000 bo=41000 cy=1500")),
        ("name;time\nada;41,00\n", "", Some("ada=41000")),
        (r#"[{"player":"ada","score":83.000}]"#, "", Some("ada=83000")),
        ("player,score\nada,1.25E7\nbo,1.250.000\n", "", None),
        ("player,score\nada,41.0\n", "scale=1", Some("ada=41")),
        ("player,score\nada,61\nbo,41.0\n", "", None),
        ("player,score\nada,41.0\nbo,61\n", "", None),
        ("ada,61\n", "", None),
        ("name,time\nada,61\n", "", None),
        ("name,time\nada,61.5\nbo,69000\n", "", None),
        ("player,score\nada,61\nbo,61.5\n", "", None),
        ("ada,61\n", "scale=1000", Some("ada=61000")),
        ("ada,61\n", "scale=1", Some("ada=61")),
        ("ada,61\n", "scale=100", None),
        ("name,time\nada,1:01\n", "scale=1", None),
        ("name,time\nada,61\nbo,1:02\n", "board=1", Some("ada=61 bo=62")),
    ] {
        match outcome(file, &format!("board=1000 {words}")) {
            Ok(read) => assert_eq!(Some(&*read), rows, "{file}"),
            Err(why) => assert!(rows.is_none() && why.contains("--scale 1000 "), "{file}: {why}"),
        }
    }
}

#[test]
fn whole_number_on_board_with_decimals_shows_both_readings() {
    for (file, other) in [
        (
            "ada,0\nbo,-83\n",
            "--scale 1 for -0.83, as an export of a board with these decimals needs",
        ),
        ("ada,71.5\nbo,-83\n", "--scale 1 for -0.83, which refuses the fractions"),
        ("ada,1:11\nbo,-83\n", "write -0.83 in the file"),
    ] {
        let question = outcome(file, "board=100").unwrap_err();
        let readings = format!("use --scale 100 for -83.00, or {other}");
        assert!(question.starts_with("line 2: ") && question.contains(&readings), "{question}");
        assert!(outcome(file, "board=100 scale=100").unwrap().ends_with("bo=-8300"));
    }
}

#[test]
fn scaled_file_never_mixes_units() {
    let stop = |file| outcome(file, "scale=1000").unwrap_err();
    assert!(stop("name,time\nada,1:23.456\nbo,85010\n").contains("another unit"));
    assert!(stop("name,time\nada,1:23.456\nbo,-85010.5\n").contains("another unit"));
    assert!(stop("name,time\nada,61.2555\n").contains("too many decimals"));
    let list = bad_rows_header("1000".parse().ok(), false) + "2,why,bo,69,\n";
    assert_eq!(outcome(&list, "").unwrap(), "bo=69000");
    assert!(outcome(&list, "scale=10").unwrap_err().contains("another --scale"));
}

#[test]
fn written_cell_is_no_formula_with_any_separator() {
    let mut file = Vec::new();
    let columns = ExtraColumns { rank: true, display_name: true, metadata: true };
    let mut writer = Writer::new(Format::Csv, columns, &mut file);
    let metadata = Some(r#"{"a":"|@b, +c =d"}"#);
    for name in ["x;=1+1;", "#A;=B!"] {
        let line = Line { player: name, display_name: Some(name), metadata, ..Line::default() };
        writer.write_row(&line, &mut file);
    }
    let display_name = DisplayName::from_json(r#""=1+1""#);
    BadRow { score: "=1+1".to_owned(), display_name, ..BadRow::default() }
        .write_csv(true, &mut file);
    let file = String::from_utf8(file).unwrap();
    for cell in file.split([',', ';', '|', ' ']) {
        assert!(!cell.trim_start_matches('"').starts_with(['=', '+', '@']), "{file}");
    }
}

/// With quadratic time, each of these files takes minutes.
#[test]
#[ignore = "slow: left to the gate"]
fn pathological_files_parse_in_linear_time() {
    let line = format!("{}x{},1\n", " ".repeat(30_000), "\"".repeat(30_000));
    assert_eq!(read(format!("player,score\n{}", line.repeat(17))).1.len(), 17);
    assert_eq!(read(format!("[[\"a\",1],{}]", "[#[\n],".repeat(150_000))).1.len(), 1);
    let commas = format!("{}x\n", ",".repeat(60_000));
    for name in ["a".repeat(16_000), "0".repeat(16_000) + "1"] {
        let hints = Options { player_column: Some(name), ..Options::default() };
        assert_eq!(read_with(&commas, hints.clone()).1.len(), 1);
        assert_eq!(read_with("{}\n".repeat(50_000), hints).1.len(), 50_001);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(test_size::share(256)))]

    /// Names of players survive an export and an import, whatever is in them.
    #[test]
    fn exported_rows_round_trip(
        rows in prop::collection::vec(
            (
                "[-=+@'\"a ,;|\t1eë＝]{1,6}|total|Sum|player|1E\\+16|\\PC{1,9}",
                -20_i64..20,
                prop::option::of(r#"(\{"a":"[-a,;=' \[]{0,4}"\}|-1|"x "|\[\[1,-2\]\])"#),
            ),
            0..9,
        ),
        for_spreadsheet: bool,
    ) {
        let rows: Vec<_> = rows
            .into_iter()
            .filter(|(player, ..)| leaderboard_app_state::types::checked(player).is_ok())
            .collect();
        for format in [Format::Csv, Format::Tsv, Format::Json, Format::Jsonl] {
            let mut file = Vec::new();
            let is_table = matches!(format, Format::Csv | Format::Tsv);
            let begin = if for_spreadsheet && is_table { Writer::for_spreadsheet } else { Writer::new };
            let mut writer = begin(format, ExtraColumns { metadata: true, ..ExtraColumns::default() }, &mut file);
            for (player, score, metadata) in &rows {
                let score = Score::new(*score).unwrap();
                let metadata = metadata.as_deref();
                writer.write_row(&Line { player, score, metadata, ..Line::default() }, &mut file);
            }
            writer.finish(&mut file);
            if file.is_empty() {
                continue;
            }
            let mut counter = RowCounter::new(format);
            counter.add(&file[..file.len() - 1]);
            prop_assert!(!counter.is_complete(rows.len() as u64));
            counter.add(b"\n");
            prop_assert!(counter.is_complete(rows.len() as u64));
            let read: Result<Vec<Row>, RowError> = open(Cursor::new(&file), Options::default()).unwrap().collect();
            let read = read.map_err(|fault| TestCaseError::fail(format!("{fault}")))?;
            let read: Vec<_> =
                read.into_iter().map(|row| (row.player, row.score.get(), row.metadata)).collect();
            prop_assert_eq!(&read, &rows, "{}", String::from_utf8_lossy(&file));
        }
    }

    /// No file makes it panic.
    #[test]
    fn reader_never_panics_on_arbitrary_bytes(bytes in "[\\[\\]{}\",;\n\r\\\\a1.:)| \u{feff}é]{0,80}", cut in 0_usize..80) {
        let bytes = bytes.as_bytes();
        let _ = read(&bytes[..cut.min(bytes.len())]);
    }
}
