//! Files whose reading depends on whole columns, on their structure, or on typed cells.

use super::*;

/// A file, options, a part of the question, the answer, and the rows. Without a question, the file
/// needs no answer.
type Case<'a> = [&'a str; 5];

#[track_caller]
fn check(cases: &[Case<'_>], read: impl Fn(&str, &str) -> Result<String, String>) {
    let mut wrong = Vec::new();
    for [file, given, asked, answer, rows] in cases {
        let (first, second) = (read(file, given), read(file, &format!("{given} {answer}")));
        let asks = asked.is_empty() || first.as_ref().is_err_and(|it| it.contains(asked));
        if !asks || second.as_deref() != Ok(rows) {
            wrong.push(format!("{file}: {first:?}, {second:?}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// Reads scores such as `1 2` as a column, and returns them in that form.
fn column(scores: &str, words: &str) -> Result<String, String> {
    let rows: String = scores.split(' ').map(|score| format!("p,\"{score}\"\n")).collect();
    outcome(&format!("Name,Score\n{rows}"), words).map(|rows| rows.replace("p=", ""))
}

#[rustfmt::skip]
const NOTATIONS: &[Case<'_>] = &[
    ["41:12.300 +4.2 +1:02.500", "board=1000", "--gaps add", "gaps=add", "2472300 2476500 2534800"],
    ["1:00 +2s DNF 2:00 +3", "board=1", "--gaps add", "gaps=add", "60 62 !4 120 123"],
    ["21:10:58 1:00:36:02", "board=1000", "", "", "76258000 !3"],
    ["1:00:36:02", "board=1000", "", "times=m:s:f", "3636020"],
    ["1:00:36:020 1:00:36:88", "board=1000", "", "", "3636020 3636880"],
    ["9.58 +0.13", "board=100", "--gaps keep", "gaps=keep", "958 13"],
    ["-3 E +2", "", "", "", "-3 0 2"],
    ["3 E", "", "", "", "3 !3"],
    ["1.23.456 1.02.003 59.123", "board=1000", "", "", "83456 62003 59123"],
    ["1:23:456 1'02.003", "board=1000", "", "", "83456 62003"],
    ["01:23:45 01:21:88", "board=1000", "--times m:s:f", "times=m:s:f", "83450 81880"],
    ["01:23:45 01:21:88", "board=1", "--times h:m:s", "times=h:m:s", "5025 !3"],
    ["58.12 1.02.03", "board=1", "--times h:m:s", "times=h:m:s", "3492 3723"],
    ["18:42:00 1:02:00 1:02:03", "board=1", "--times m:s ", "times=m:s", "1122 3720 3723"],
    ["59:10 2:59:59 3:05:00", "board=1", "", "", "3550 10799 11100"],
    ["05:42:00 06:10:00 07:35:00", "board=1", "--times m:s ", "times=m:s", "342 370 455"],
    ["18:42 19.05 19 20:11", "board=1", "--times m:s ", "times=m:s", "1122 1145 !4 1211"],
    ["2:58:12 3:05", "board=1", "--times h:m ", "times=h:m", "10692 11100"],
    ["2:58:12 3:05", "board=1", "--times h:m:s", "times=h:m:s", "10692 185"],
    ["1:23.45 1:24:10", "board=100", "--times m:s:f", "times=m:s:f", "8345 8410"],
    ["58.12 1:02:03", "board=100", "--times m:s:f", "times=m:s:f", "5812 6203"],
    ["12:45 12:88", "board=100", "--times m:s:f", "times=m:s:f", "1245 1288"],
    ["12:45.1 12:88", "board=10", "", "", "7651 !3"],
    ["4:12:33 0:04 1:02", "board=1", "--gaps add", "gaps=add", "15153 15157 15215"],
    ["0 45 1:30 38:12 1:02:03", "board=1", "", "", "0 45 90 2292 3723"],
    ["18:42 19.05 1:02:00", "board=1", "--times m:s ", "times=m:s", "1122 1145 3720"],
    ["2:58:12 3:05 1:02:10 1:35:00", "board=1", "--gaps add", "gaps=add", "10692 10877 !4 !5"],
    ["38:12 4 18:10 7 40:00 2", "board=1", "--gaps add", "gaps=add", "2292 2296 !4 !5 2400 2402"],
    ["4:12:33 0:04 3:58:10 0:07", "board=1", "--gaps add", "gaps=add", "15153 15157 14290 14297"],
    ["83:38:56 29:03 1:02:10", "board=1", "--gaps add", "gaps=add", "301136 302879 304866"],
    ["4.12.33 0.04", "board=1 times=h:m:s gaps=add", "", "", "15153 15157"],
    ["2:58:12 0:04", "board=1 times=h:m gaps=add", "", "", "10692 10932"],
    ["4:12:33h 0:04 4:30:10", "board=1", "--gaps add", "gaps=add", "!2 !3 16210"],
    ["2:58 3.05 3 3:10", "board=1 times=h:m", "", "", "10680 11100 !4 11400"],
    ["2:58:12 3.05 3:10", "board=1", "--times h:m ", "times=h:m", "10692 11100 11400"],
    ["18.42 19", "board=1 times=m:s", "", "", "1122 !3"],
    ["1:02:45 59:88 1:03 58:12", "board=100", "--times m:s:f", "times=m:s:f", "6245 5988 !4 5812"],
    ["59:88 58:77", "board=100", "--times m:s:f", "times=m:s:f", "5988 5877"],
    ["2:58:12 3.05", "board=1", "--times h:m ", "times=h:m", "10692 11100"],
    ["1:02:45 58:12 59:88", "board=100", "--times m:s:f", "times=m:s:f", "6245 5812 5988"],
    ["5 6 5 6 5 6 5 6 5 6 6 1:01", "board=1", "--totals", "totals=skip", "5 6 5 6 5 6 5 6 5 6 6"],
    ["58,120 59,275", "board=1 timed=1", "--decimal-mark", "mark=, round=1", "58 59"],
    ["1:23", "board=1 times=h:m", "", "", "4980"],
    ["12,444 13 9,125", "board=1000 scale=1000", "--decimal-mark ,", "mark=,", "12444 13000 9125"],
    ["12,444 13 9,125", "", "--decimal-mark .", "mark=.", "12444 13 9125"],
    ["12,500 9,875 0", "", "", "", "12500 9875 0"],
    ["12,444 950 13", "", "", "", "12444 950 13"],
    ["12,500 13", "", "--decimal-mark", "mark=.", "12500 13"],
    ["187,333 190", "", "--decimal-mark", "mark=, round=1", "187 190"],
    ["12.500 950", "", "--decimal-mark", "mark=,", "12500 950"],
    ["12,500 9,875", "board=1000", "--decimal-mark", "mark=,", "12500 9875"],
    ["1.000 2.000 3.5", "scale=1", "--decimal-mark", "mark=,", "1000 2000 !4"],
    ["12,444 1,250,000", "", "", "", "12444 1250000"],
    ["12,444 13,5", "board=1000", "", "", "12444 13500"],
    ["1,234 1,5 2.5", "board=1000", "--decimal-mark", "mark=,", "1234 1500 !4"],
    ["6½ 6 ½", "board=10", "--scale 10 ", "scale=10", "65 60 5"],
    ["69 70.099999999999994 71.254999999999995", "board=1000", "--scale 1000 ", "scale=1000", "69000 70100 71255"],
    ["0.30000000000000004 0.099999999999999992", "scale=10", "", "", "3 1"],
    ["33.333333333333336 -0.005 0.0009", "board=100", "--round", "round=1", "3333 -1 0"],
    ["1234567890123456.5", "", "--round", "round=1", "1234567890123457"],
];

#[test]
fn column_has_one_notation_or_asks() {
    check(NOTATIONS, column);
}

#[rustfmt::skip]
const TOTALS: &[Case<'_>] = &[
    ["41 37 12 90", "", "--totals skip", "totals=skip", "41 37 12"],
    ["41 37 12 90", "", "--totals keep", "totals=keep", "41 37 12 90"],
    ["90 41 37 12", "", "--totals", "totals=skip", "41 37 12"],
    ["41 12 37 90 30", "", "--totals", "totals=skip", "41 12 37"],
    ["41 37 78", "", "--totals", "totals=skip", "41 37"],
    ["13 40 22 75 9 159", "", "--totals", "totals=skip", "13 40 22 75 9"],
    ["1 2 3 20 26 13 40 53 79", "", "--totals", "totals=skip", "1 2 3 20 13 40"],
    ["13 40 53 1 2 3 20 26 79", "", "--totals", "totals=skip", "13 40 1 2 3 20"],
    ["13 40 53 12 31 43 192", "", "--totals", "totals=skip", "13 40 12 31"],
    ["41 37 12 0 0 90", "", "--totals", "totals=skip", "41 37 12 0 0"],
    ["33.3 13.3 23.3 70.0", "board=10", "--totals", "totals=skip", "333 133 233"],
    ["41 37 78 12 168", "", "--totals", "totals=skip", "41 37 78 12"],
];

#[test]
fn row_that_sums_up_others_is_a_question() {
    check(TOTALS, column);
}

#[test]
fn total_after_chance_sums_keeps_all_players() {
    let players = "13 40 53 ".repeat(10) + "9";
    assert_eq!(column(&format!("{players} 1069"), "totals=skip"), Ok(players));
}

#[test]
fn skipped_totals_are_named() {
    let file = Input::Text(Cursor::new("Name,Points\na,DNF\nSuma,7\nb,4\n"));
    let reading = Survey::read(file, options("totals=skip"), drop).unwrap().reading;
    assert!(reading.ends_with("totals skipped: 1 (\"Suma\")"), "{reading}");
}

#[test]
fn sum_by_chance_is_no_question() {
    for scores in [
        "10 20 30",
        "41 37 78 5",
        "78 41 37",
        "100 50 30 20",
        "1 2 3 6",
        "0 0 0 0",
        "5 5 10 10 10",
        "5 0 0 5",
        "7 7 7 7",
        "10 20 30 20",
        "41 12 38 30",
        "4100 1200 3700 3000",
    ] {
        assert_eq!(column(scores, "").as_deref(), Ok(scores));
    }
    for export in ["a,12\nb,37\nc,41\nd,90", "\"Total\",90\nc,41\nb,37\na,12"] {
        assert!(!outcome(&format!("player,score\n{export}"), "").unwrap().contains('!'));
    }
}

#[test]
fn total_in_list_of_refused_rows_counts_only_without_its_reason() {
    let list = format!(
        "{}5,\"{}\",Ergebnis,90,\n6,,Summer,9,\n",
        bad_rows_header(None, false),
        totals::TOTAL
    );
    assert_eq!(outcome(&list, "").unwrap(), "!2 Summer=9");
}

#[rustfmt::skip]
const STRUCTURES: &[Case<'_>] = &[
    ["#;Name;Punkte\n1;a;20\n2;b;10\n;合計;30", "", "--totals", "totals=skip", "a=20 b=10"],
    ["Name,Points\na,41\nb,37\nRot Ergebnis,78\nc,5\nBlau Ergebnis,5\nAlle,83", "", "--totals", "totals=skip", "a=41 b=37 c=5"],
    ["Name,Points\na,5\na Totaal,5\nb,4\nb,3\nb Totaal,7\nAlle,12", "", "--totals", "totals=skip", "a=5 b=4 b=3"],
    ["Name,Club,Points\na,x,10\nb,y,20\nc,,30\nd,x,7\nTotaal,,67", "", "--totals", "totals=skip", "a=10 b=20 c=30 d=7"],
    ["Name,Points\na,4\nb,1\nc,7\nClass average,4", "", "--totals", "totals=skip", "a=4 b=1 c=7"],
    ["Name,Points\na,4\nb,1\nc,7\nAverage Joe,6", "", "", "", "a=4 b=1 c=7 Average Joe=6"],
    ["Pos,Name,Points\n1,a,41\n,b,41\n3,c,12\n,d,12", "", "", "", "a=41 b=41 c=12 d=12"],
    ["Pos,Name,Bib,Points\n1,Berg,7,41\n2,Berg,9,37", "", "\"Name+Bib\"", "player=Name+Bib", "Berg 7=41 Berg 9=37"],
    ["Pos,Name,Laps,Points\n1,a,7,9\n2,b,6,5\n1,b,8,9", "", "", "", "a=9 b=5 b=9"],
    ["Name;Zeit;Punkte\na;18:42;25", "board=1 timed=1", "column \"Zeit\"", "score=Zeit", "a=1122"],
    ["Name;Zeit;Punkte\na;18:42;25", "", "", "", "a=25"],
    ["Name,Points,,\na,10,31,41", "", "column 4", "score=4", "a=41"],
    ["Name,Points\na,13\nb,40\nc,22\nSubtotal,75\nTotal,150", "", "--totals", "totals=skip", "a=13 b=40 c=22"],
    ["Name,Points\na,20\na b,20\nc,7\nRed Total,47\nd,13\ne,40\nBlue Total,53", "", "--totals", "totals=skip", "a=20 a b=20 c=7 d=13 e=40"],
    ["Name,Points\na,1\nb,2\nc,3\nd,-1\ne,-2\nf,-3\ng,9\nTotal,9", "totals=skip", "", "", "a=1 b=2 c=3 d=-1 e=-2 f=-3 g=9"],
    ["line,reason,player,score,metadata\n2,x,a,2:58:12,\n9,x,b,15:05,", "board=1 gaps=add", "", "", "a=10692 b=905"],
    ["line,reason,player,score,metadata\n2,x,a,21.5 ?,", "", "", "", "!2"],
    ["line,reason,player,score,metadata\n2,x,a,21.50,\n3,x,b,1:02:00,", "board=100 times=m:s", "", "", "!2 b=372000"],
    ["line,reason,player,score,metadata\n2,x,a,3:05,\n3,x,b,3:10:00,", "board=1 times=h:m", "", "", "a=11100 b=11400"],
    ["Name,Points\na,13\nb,40\nSubtotal,53\nTotal,106", "", "--totals", "totals=skip", "a=13 b=40"],
    ["Name,Time\na,18:42\nb,19.05\nTotal,37:47", "board=1 times=m:s", "--totals", "totals=skip", "a=1122 b=1145"],
    ["Name;Vorname;Punkte\nBerg;Ada;4\nBerg;Bo;3", "", "\"Vorname+Name\"", "player=Vorname+Name", "Ada Berg=4 Bo Berg=3"],
    ["Фамилия;Имя;Очки\nБерг;Ада;4\nЛинд;Ада;3", "", "column \"Имя\"", "player=Имя", "Ада=4 Ада=3"],
    ["First,Last,Score\nAda,Berg,4", "", "\"First+Last\"", "player=First+Last", "Ada Berg=4"],
    ["Ada,Berg,12\nBo,,3", "", "column 1+2", "player=1+2", "Ada Berg=12 Bo=3"],
    ["A,B,A+B,Score\nx,y,z,4", "player=A+B", "", "", "z=4"],
    [r#"[{"a":"Ada","b":{"c":"Berg"},"score":4}]"#, "player=a+b.c", "", "", "Ada Berg=4"],
    ["Name,Track,Score\nAda,Spa,4\nAda,Monza,3\nBo,Spa,2", "", "", "", "Ada=4 Ada=3 Bo=2"],
    ["Name,Day,Score\nAda,May 1,4\nAda,May 2,3", "", "", "", "Ada=4 Ada=3"],
    ["Name,Score\n#N/A,4\n#1,3", "", "", "", "!2 #1=3"],
    ["Name;Punkte;;\n;1;2;Gesamt\na;1;3;4\nb;2;1;3", "", "column \"Gesamt\"", "score=Gesamt", "a=4 b=3"],
    ["Name,Points,Points\n,Out,In\na,1,3", "", "column \"In\"", "score=In", "a=3"],
    ["Cup,Monday,\nName,Points,Wins\na,4,1", "", "", "", "a=4"],
    ["Name,Points,\na,DNF,ill\nb,4,", "", "", "", "!2 b=4"],
    ["Hole,Out\nLast Name,70\nBerg,72", "player=1 score=2", "--header-lines 2", "header=2", "Berg=72"],
    ["Cup\nPlatz;Name;Zeit\n1;a;1:23,45\n2;b;1:24,00", "board=100", "", "", "a=8345 b=8400"],
    ["Sija,Nimi,Ikä,Aika\n1,a,30,1:23\n2,b,41,1:24", "board=1", "column \"Aika\"", "score=Aika", "a=83 b=84"],
    ["Track,No,Pilot,Team,Points\nSpa,1,Ada,Red,25", "", "column \"Pilot\"", "player=Pilot", "Ada=25"],
    ["Name,Points,Points,Gesamt\na,1,3,4", "", "column \"Gesamt\"", "score=Gesamt", "a=4"],
];

#[test]
fn table_structure_decides_or_question_offers_right_answer() {
    check(STRUCTURES, outcome);
}

/// Made up after the forms of real result lists.
#[rustfmt::skip]
const RESULT_LISTS: &[Case<'_>] = &[
    ["Bib,Name,Age,Time\n7,a,31,4:12\n9,b,24,4:15\n4,c,31,4:40\n2,b,52,5:19", "board=1 timed=1", "\"Name+Bib\"", "player=Name+Bib", "a 7=252 b 9=255 c 4=280 b 2=319"],
    ["Pl.;名前;Jg;Punkte\n1;a;94;9\n2;b;88;8\n3;c;88;7\n4;b;61;5", "", "1 of 4 rows repeats", "player=名前", "a=9 b=8 c=7 b=5"],
    [r#"[{"n":7,"name":"a","score":9},{"n":8,"name":"b","score":8},{"n":3,"name":"c","score":7},{"n":5,"name":"b","score":5}]"#, "", "\"name+n\"", "player=name+n", "a 7=9 b 8=8 c 3=7 b 5=5"],
    ["Name,Level,Score\na,1,9\nb,1,8\na,2,7\nb,2,5", "", "", "", "a=9 b=8 a=7 b=5"],
    ["id,Name,Level,Score\n1,a,1,9\n2,b,1,8\n3,c,2,7\n2,b,2,5", "", "", "", "a=9 b=8 c=7 b=5"],
    ["Rank,Name,Score\n1,\"a \",9\n2,b ,8", "", "", "", "a=9 b=8"],
    ["player,score\n\"a \",9", "", "", "", "a =9"],
    ["Rank,TeamName,LastEntry,Score\n1,a,2026-03-14T09:12:40Z,9\n2,b,2026-03-15T17:03:11Z,8", "", "", "", "a=9 b=8"],
    [r#"[{"url":"/t/7","type":"team","team":"a","score":9},{"url":"/t/3","type":"team","team":"b","score":8},{"url":"/t/9","type":"team","team":"c","score":6}]"#, "", "", "", "a=9 b=8 c=6"],
    ["team,points,keeper\na,9,x\nb,8,y\nc,6,z", "", "", "", "a=9 b=8 c=6"],
    ["team,points,pilote\na,9,x\nb,8,y\na,6,z", "", "\"pilote\"", "player=pilote", "x=9 y=8 z=6"],
    ["Nro;Name;Jg.;Verein;Aika\n311;a;1994;;1:13:05\n127;b;1988;TV 1860;1:21:40", "board=1 timed=1", "", "", "a=4385 b=4900"],
    ["Name,5K,Gap,Time\na,18:10,0:00,21:12\nb,19:20,1:03,22:15", "board=1 timed=1", "", "", "a=1272 b=1335"],
    ["Name,Chip,Time\na,21:02,21:12\nb,22:01,22:15", "board=1 timed=1", "\"Chip\"", "score=Chip", "a=1262 b=1321"],
    ["Name,Dauer,Tempo\na,1h02m,4:38\nb,1h05m,4:51", "board=1 timed=1", "\"Dauer\"", "score=Tempo", "a=278 b=291"],
    ["Pair,Name,Total\n1,a,6\n2,b,6\n3,c,5", "", "", "", "a=6 b=6 c=5"],
    ["Name,Time,Dauer\na,14:03:22,41:10", "board=1 timed=1", "\"Dauer\"", "score=Dauer", "a=2470"],
    ["Name,Sek,Rückstand\na,754,0:00\nb,766,0:12", "board=1 timed=1", "\"Sek\"", "score=Sek", "a=754 b=766"],
    ["Name,Matches,Points this year\na,3,9", "", "\"Points this year\"", "score=3", "a=9"],
    ["Wer,Wo,Points\na,x,10\na,y,12\na,z,9", "", "\"Wer\"", "player=Wer", "a=10 a=12 a=9"],
    ["Name,Points\na,1200\nb,950\nc,431\nAverage,860", "", "--totals", "totals=skip", "a=1200 b=950 c=431"],
    ["Name,Points\na,13\nb,29\nTotal,42\nc,5\nTotal,89", "", "", "", "a=13 b=29 !4 c=5 !6"],
    [r#"[{"name":"x","score":1},{"name":"a","id":1,"score":5},{"name":"a","id":2,"score":7}]"#, "", "\"id\"", "player=name", "x=1 a=5 a=7"],
    [r#"[{"name":"a","wins":1},{"name":"b","elo":900,"wins":5}]"#, "", "\"elo\"", "score=wins", "a=1 b=5"],
    [r#"[["a",10],{}]"#, "", "", "", "a=10 !1"],
    ["Tag;Uhr;Name;Dauer\n02.10.2026;21:46:50;a;37", "board=1 timed=1", "\"Dauer\"", "score=Dauer", "a=37"],
    ["a 00:00:08\nb 00:01:02", "board=1 timed=1", "", "", "a=8 b=62"],
];

#[test]
fn result_list_asks_only_what_its_columns_leave_open() {
    check(RESULT_LISTS, outcome);
}

/// The question, or else how the file was read.
fn told(file: &str, words: &str) -> String {
    let survey = Survey::read(Input::Text(Cursor::new(file)), options(words), drop);
    survey.map_or_else(|question| question.to_string(), |survey| survey.reading)
}

#[test]
fn smaller_scale_than_that_of_board_tells_what_a_score_counts_as() {
    let file = "player,score\nann,69\n";
    let reading = told(file, "board=1000 scale=100");
    assert!(reading.contains(r#"In line 2, "69" counts as 6.900"#), "{reading}");
    assert!(reading.contains("use --scale 1000 for 69.000"), "{reading}");

    for words in ["board=1000 scale=1000", "board=1000 scale=1", "scale=100"] {
        assert!(!told(file, words).contains("counts as"), "{words}");
    }
}

#[test]
fn heading_that_would_count_is_named_with_remedy() {
    let years = "Drivers,2024,2025\na,210,190\nb,180,240";
    let (titled, described) = (format!("Cup,,\n{years}"), format!("Cup,of,May\n{years}"));
    let named = format!("Tournament name,Spring Open,Berlin\n{years}");
    for (file, words, line, remedy) in [
        (years, "", 1, "--header-lines 1"),
        (years, "score=3", 1, "--header-lines 1"),
        (years, "player=1 score=3", 1, "--header-lines 1"),
        (&titled, "score=3", 2, "--header-lines 2"),
        (&titled, "score=3 header=1", 2, "--header-lines 2"),
        (&described, "score=3", 2, "--header-lines 2"),
        (&named, "score=3", 2, "--header-lines 2"),
        ("Cup,Points,Points\nDrivers,2024,2025\na,210,190", "", 2, "--header-lines 2"),
        ("Drivers,2024\na,210", "", 1, "--header-lines 1"),
        ("Drivers,2024\na,2.5", "", 1, "--header-lines 1"),
        ("Drivers: 2024\na: 210", "", 1, "delete it"),
        (r#"[["Drivers",2024],["a",210]]"#, "", 1, "delete it"),
        (r#"[["Drivers",2024,2025],["a",210,9]]"#, "player=1 score=3", 1, "delete it"),
    ] {
        let told = told(file, words);
        let notice = format!("In line {line}, \"Drivers\" counts as a player");
        assert!(told.contains(&notice) && told.ends_with(remedy), "{file}: {told}");
    }
    assert_eq!(outcome(years, "score=3 header=1").as_deref(), Ok("a=190 b=240"));
}

#[test]
fn first_row_below_certain_header_gets_no_notice() {
    for (file, words) in [
        ("Name,Laps\na,1", ""),
        ("Place,Pilot,Points\n1,a,7", ""),
        ("Pilot,Points\na,1", "player=Pilot"),
        ("First name,Last name,Score\nAnna,Berg,7\nBo,Lind,DNF\nCy,Moe,5", ""),
        ("Drivers,2024\na,1", "header=1"),
        ("a,1\nb,2", "header=0"),
        (r#"[{"name":"a","score":1}]"#, ""),
        (r#"{"a":1,"b":2}"#, ""),
    ] {
        assert!(!told(file, words).contains("counts as a player"), "{file}");
    }
}

#[test]
fn headed_scores_with_many_gaps_leave_only_player_to_choose() {
    let file = "First name,Last name,Score\nAnna,Berg,7\nBo,Lind,DNF\nCy,Moe,\nDi,Roy,5";
    let question = outcome(file, "").unwrap_err();
    assert!(question.contains(r#"--player-column "First name+Last name""#), "{question}");
    assert!(!question.contains("--score-column"), "{question}");
    assert_eq!(outcome(file, "player=1+2").as_deref(), Ok("Anna Berg=7 !3 !4 Di Roy=5"));
}

#[test]
fn repeated_header_with_numbers_is_refused() {
    let pages = "Drivers,2024,2025\na,210,190\nDrivers,2024,2025\nb,180,240";
    for words in ["score=3 header=1", "player=Drivers score=2025"] {
        assert_eq!(outcome(pages, words).as_deref(), Ok("a=190 !3 b=240"), "{words}");
    }
}

/// The list has another header, so only the row itself can keep the year from counting as a score.
#[test]
fn repeated_header_in_list_of_refused_rows_is_refused_again() {
    let pages = "Drivers,2024,2025\na,210,190\nDrivers,2024,2025\nb,180,240";
    let mut list = bad_rows_header(None, false).into_bytes();
    Survey::read(Input::Text(Cursor::new(pages)), options("score=3 header=1"), |row| {
        if let Err(bad) = row {
            bad.write_csv(false, &mut list);
        }
    })
    .unwrap();
    let list = String::from_utf8(list).unwrap() + "5,,corrected,9,\n";
    assert_eq!(outcome(&list, "").as_deref(), Ok("!2 corrected=9"));
}

#[rustfmt::skip]
const WRONG_GUESSES: &[Case<'_>] = &[
    ["Event,Time,Grade,Runner Name\nx,25:10,51.5%,a\ny,24:40,52.6%,a\nx,26:05,49.7%,a", "board=1 timed=1", "\"Runner Name\"", "player=4 score=Time", "a=1510 a=1480 a=1565"],
    ["Quote,Points,Wer\n51%,5,a\n52%,7,a\n49%,4,a", "", "\"Wer\"", "player=Wer", "a=5 a=7 a=4"],
    ["place,number,sex,time\n1,51,M,2:16:10\n2,27,M,2:37:02\n1,16,W,2:29:47", "board=1 timed=1", "--player-column \"number\"", "player=number", "51=8170 27=9422 16=8987"],
    ["Gender,Chip,Points\nM,51,9\nM,27,7\nW,16,8\nW,9,3", "", "--player-column \"Chip\"", "player=Chip", "51=9 27=7 16=8 9=3"],
    ["Wer,Wo,Was,Points\na,x,k,10\nb,y,k,12\nc,z,k,9", "", "--player-column \"Was\"", "player=Was", "k=10 k=12 k=9"],
];

#[test]
fn question_about_player_offers_ruled_out_column() {
    check(WRONG_GUESSES, outcome);
}

#[test]
fn plausible_guess_of_player_offers_other_column_without_question() {
    for (file, rows, offered) in [
        ("Pilot,Game,Points\na,x,9\nb,x,7\nc,x,4", "a=9 b=7 c=4", "Game"),
        ("Pilot,Track Name,Points\na,x,9\nb,x,7\nc,x,4", "a=9 b=7 c=4", "Track Name"),
        ("Uid,Game,Points\n17,x,9\n4,x,7\n23,x,4", "17=9 4=7 23=4", "Game"),
        (
            "Verein,Liga,Points\n1. FC A,x,9\n2. SV B,x,7\n3. TV C,x,4",
            "1. FC A=9 2. SV B=7 3. TV C=4",
            "Liga",
        ),
        ("Horse,Rider Name,Points\na,x,9\nb,x,7\nc,x,4", "a=9 b=7 c=4", "Rider Name"),
        (
            "Model,Vendor,Score\n3.5 a,x,9\n4.1 b,x,7\n2.0 c,x,4",
            "3.5 a=9 4.1 b=7 2.0 c=4",
            "Vendor",
        ),
        ("Division,Bib,Points\nA,51,9\nA,27,7\nB,16,8", "A=9 A=7 B=8", "Bib"),
        ("team,points,keeper\na,9,x\nb,8,y\nc,6,z", "a=9 b=8 c=6", "keeper"),
        ("Country,Number,Points\na,12,9\nb,30,7\nc,4,4", "a=9 b=7 c=4", "Number"),
        ("No,Country,Points\n1,a,9\n2,b,7\n3,a,4", "a=9 b=7 a=4", "No"),
        ("Country,Year,Points\na,2021,9\nb,2023,7\na,2024,4", "a=9 b=7 a=4", "Year"),
    ] {
        assert_eq!(outcome(file, "").as_deref(), Ok(rows), "{file}");
        let told = told(file, "");
        assert!(told.contains(&format!("--player-column \"{offered}\"")), "{file}: {told}");
    }
}

#[test]
fn open_questions_come_in_one_run() {
    for (file, asked) in [
        (
            "Wer,Wo,Mittel,Bestes\na,x,2.4841,2.5\nb,y,2.51,2.6",
            &["--player-column \"Wo\"", "\"Mittel\" --round ("][..],
        ),
        ("Wer,Wo,Points\na,x,2.4841\nb,y,2.51", &["--player-column \"Wo\"", "use --round"]),
        (
            "Bib,Name,Points\n7,a,4.1\n9,b,3.7251\n4,c,1.0\n2,b,1.2",
            &["\"Name+Bib\"", "use --round"],
        ),
    ] {
        let question = outcome(file, "board=100").unwrap_err();
        assert!(asked.iter().all(|it| question.contains(it)), "{question}");
    }
}

const RACE: &str = "Bib,First,Last,Points\n7,Aa,One,9\n9,Bb,Two,8\n4,Aa,One,7\n2,Bb,Two,5\n5,Aa,Six,4\n6,Cc,Ten,DNF";

#[test]
fn offered_players_are_those_of_the_import_and_most_come_first() {
    let long = format!("Bib,Name,Club,Points\n7,A,{},9\n9,B,South,8\n4,A,East,7", "N".repeat(63));
    for file in [
        RACE,
        &long,
        "Bib,Name,Club,Points\n7,A,North,9\n9,B,South,8\n4,A,East,7\n2,A,North,5",
        "id,name,score\n17,Sam,41\n23,Sam,9\n17,Sam,3\n,Al,2",
        r#"[{"user":"a","name":"x","score":1},{"user":"b","name":"x","score":2}]"#,
    ] {
        let (question, mut counts) = (outcome(file, "").unwrap_err(), Vec::new());
        for line in question.lines().skip(1).take_while(|it| it.starts_with("  --")) {
            let answer = options(&format!("player={}", line.split('"').nth(1).unwrap()));
            let survey = Survey::read(Input::Text(Cursor::new(file)), answer, drop).unwrap();
            assert!(line.contains(&format!("gives {} player", survey.players)), "{question}");
            counts.push(survey.players);
        }
        assert!(counts.len() > 1 && counts.iter().rev().is_sorted(), "{question}");
    }
}

#[test]
fn namesakes_are_told_however_the_player_was_chosen() {
    let notice = |file: &str, words| {
        Survey::read(Input::Text(Cursor::new(file)), options(words), drop).unwrap().namesakes
    };
    for (file, words, told) in [
        (
            RACE,
            "player=First+Last",
            r#"2 of 6 rows repeat a name from above ("Aa One" in line 4, "Bb Two" in line 5), counting refused"#,
        ),
        (RACE, "player=2+3", r#""First+Last+Bib" gives 6 players in 6 rows"#),
        ("7,a,9\n8,a,5", "player=2 score=3", "2+1 gives 2 players"),
        ("Name,A+B,Points\nJo,x,5\nJo,y,4", "player=Name", "1+2 gives 2 players"),
        (
            "First,Last,City,Points\nMary Ann,Lee,X,5\nMary,Ann Lee,Y,4",
            "player=First+Last",
            r#""First+Last+City" gives 2 players"#,
        ),
        ("player,level,score\nzoë,1,9\nzoe\u{308},1,5", "", "No further column"),
        (r#"[{"player":"a","n":1,"score":9},{"player":"a","n":2,"score":5}]"#, "", "player+n"),
    ] {
        let notice = notice(file, words).unwrap();
        assert!(notice.contains(told), "{notice}");
    }
    assert_eq!([notice(RACE, "player=Last+Bib"), notice("a,1\na,2", "")], [None, None]);
}

fn survey(file: &str) -> Survey {
    Survey::read(Input::Text(Cursor::new(file)), options(""), drop).unwrap()
}

#[test]
fn namesake_with_refused_score_is_told() {
    for score in ["8x3", ""] {
        let found = survey(&format!("Name,Bib,Points\nJo,11,95\nJo,27,{score}\nAl,14,5"));
        assert_eq!((found.players, found.rows, found.refused), (2, 2, 1));
        assert!(found.namesakes.unwrap().contains("Name+Bib"));
    }
    let pages = ["Jo,11,95", "Al,14,5", "Bo,3,2"].map(|row| format!("Name,Bib,Points\n{row}\n"));
    assert_eq!(survey(&pages.concat()).namesakes, None);
}

#[test]
fn question_about_namesakes_names_key_that_a_row_lacks() {
    let row =
        |at| format!(r#"{{"rank":{at},"name":"runner {}","bib":{at},"time":"4{at}:00"}}"#, at % 8);
    let mut rows = Vec::from_iter((1..=9).map(row));
    rows.push(r#"{"name":"Al","time":"59:00"}"#.to_owned());
    let file = rows.join("\n");
    let told = outcome(&file, "").err().or_else(|| survey(&file).namesakes).unwrap();
    assert!(told.contains(r#"Some rows lack "bib", "rank""#), "{told}");
}

#[test]
fn join_with_missing_key_refuses_the_row() {
    let file =
        r#"[{"name":"Jo","club":"A","score":7},{"club":"A","score":100},{"name":"Al","score":5}]"#;
    assert_eq!(outcome(file, "player=name+club").as_deref(), Ok("Jo A=7 !1 !1"));
}

#[test]
fn namesakes_with_key_that_a_row_lacks_are_told_without_offering_it() {
    let mut rows = [
        r#"{"name":"Al","score":5}"#,
        r#"{"name":"Jo","score":7,"club":"A"}"#,
        r#"{"name":"Jo","score":9,"club":"B"}"#,
    ];
    for _ in 0..rows.len() {
        let notice = survey(&rows.join("\n")).namesakes.unwrap();
        assert!(notice.contains("No key that all rows have tells them apart"), "{notice}");
        rows.rotate_left(1);
    }
}

#[test]
fn question_about_clearer_key_of_later_row_shows_numbers_and_cells() {
    let file = r#"[{"id":"a","score":1},{"id":"b","score":2},{"player":"c","score":3}]"#;
    let question = outcome(file, "").unwrap_err();
    let line = r#"  --player-column "id" gives 2 players in 3 rows (column 1: "a", "b", "")"#;
    assert!(question.lines().any(|it| it == line), "{question}");
    assert!(
        question.contains(r#""player" gives 1 player"#) && !question.contains("id+"),
        "{question}"
    );
}

#[test]
fn question_shows_each_candidate_with_its_first_cells() {
    let question = outcome("#,Teamname,1,2,Gesamt\n1,a,9,8,17\n2,b,5,9,14", "").unwrap_err();
    let line = r#"  --score-column 5 (column 5: "Gesamt", "17", "14")"#;
    assert!(question.lines().any(|it| it == line), "{question}");
}

#[test]
fn survey_tells_players_beside_rows() {
    let file = Input::Text(Cursor::new("a,4\nb,9\nc,DNF\nd,2\nb,1\n"));
    let Survey { players, rows, rare_repeat, .. } = Survey::read(file, options(""), drop).unwrap();
    assert_eq!((players, rows, rare_repeat), (3, 4, Some((5, "\"b\"".to_owned()))));
}

#[rustfmt::skip]
const WORKBOOKS: &[Case<'_>] = &[
    ["averages", "board=100", "--round", "round=1", "ada=3333 bo=2050"],
    ["hidden-row", "", "--hidden skip", "hidden=skip", "ada=41 bo=37"],
    ["hidden-row", "", "--hidden keep", "hidden=keep", "ada=41 test=9999 bo=37"],
    ["formulas", "", "never calculated", "score=2", "ada=20 bo=30"],
    ["formulas-saved-again", "", "never calculated", "score=2", "ada=20 bo=30"],
    ["formula-manual", "", "never calculated", "score=2", "ada=20 bo=30"],
    ["names-that-are-no-text", "", "", "", "ann=10 !3 !4 !5 !6 !7 !8"],
    ["padded-ids", "", "", "", "0007=41 0123=37"],
    ["table-total", "", "", "", "ada=41 bo=37 cy=12 !5"],
    ["two-row-header", "", "--score-column \"Total\"", "score=Total", "ada=41 bo=37"],
    ["typed-times", "board=1", "--times m:s ", "times=m:s", "ada=1122 bo=3335 cy=3723"],
];

/// The files are from openpyxl, XlsxWriter and LibreOffice.
#[test]
fn workbook_of_real_writer_is_read_right_or_asks() {
    check(WORKBOOKS, |name, words| {
        let path = format!("{}/src/tests/{name}.xlsx", env!("CARGO_MANIFEST_DIR"));
        let sheet = Sheet::read(std::fs::File::open(path).unwrap(), None).unwrap();
        outcome_of(Input::Sheet(sheet.into()), words)
    });
}

#[test]
fn player_who_resembles_structure_stays_a_player() {
    #[rustfmt::skip]
    let cases = [
        ["Name,Points\na,11\nb,17\nc,9\nd,37\ne,5\nTotal,79", "", "", "", "a=11 b=17 c=9 d=37 e=5 !7"],
        ["Name,Points,\nAl,DNF,DNF\nBo,7,8\nCy,9,1", "", "", "", "!2 Bo=7 Cy=9"],
        ["Name,Points\n#1!,1\n#AC/DC,2\n#N/A,7", "", "", "", "#1!=1 #AC/DC=2 !4"],
    ];
    check(&cases, outcome);
}

#[test]
fn line_with_three_cells_is_cut_in_two_with_warning_or_refused() {
    for (name, text) in [("colon", ":"), ("equals", "="), ("dash", " - "), ("space", " ")] {
        let read = |file: &str, columns: &str| {
            let file = Input::Text(Cursor::new(file.replace('/', text)));
            Survey::read(file, options(&format!("separator={name} {columns}")), drop)
        };
        for (file, columns, warns) in [
            ("p-a/58/3\np-b/54/7", "player=1 score=2", true),
            ("name/points/level\np-a/58/3\np-b/54/7", "", true),
            ("1/p-a/58\n2/p-b/54", "", true),
            ("58/p-a/3\n54/p-b/7", "player=2 score=1", true),
            ("team/1/500\nada/7", "", true),
            ("ada/500\nbo/700", "", false),
            ("17/500\n18/700", "", false),
        ] {
            let Survey { rows, reading, .. } = read(file, columns).unwrap();
            assert_eq!((rows, reading.contains("only in two")), (2, warns), "{file}: {reading}");
        }
        let refusal = read("1/p-a/58/3", "player=2 score=3").err().unwrap().to_string();
        assert!(refusal.contains("only in two"), "{refusal}");
    }
}

#[test]
fn third_cell_that_is_no_plain_number_yields_warning() {
    for (file, chosen, warns) in [
        ("p-a:58:3\np-b:54:12", "separator=colon", true),
        ("p-a:58:3\np-b:54:12", "separator=colon scale=1", true),
        ("p-a:58:30\np-b:54:12", "separator=colon", true),
        ("p-a:58:30\np-b:54:12", "separator=colon scale=1", false),
        ("1. p-a 58\n2. p-b 54", "", false),
        ("p-a:58:red\np-b:54:blue", "separator=colon", true),
        ("p-a 58 2026-01-01\np-b 54 2026-01-02", "separator=space", true),
    ] {
        let said = match Survey::read(Input::Text(Cursor::new(file)), options(chosen), drop) {
            Ok(survey) => survey.reading,
            Err(refusal) => refusal.to_string(),
        };
        assert_eq!(said.contains("only in two"), warns, "{file} with {chosen}: {said}");
    }
}
