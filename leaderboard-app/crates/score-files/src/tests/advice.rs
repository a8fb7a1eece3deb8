//! Lines with further fields, and files in which no scores are found.

use super::*;

#[test]
fn line_with_more_than_two_fields_is_a_question() {
    for (line, separator) in [
        ("Player: ann | Score: 900 | Kills: 3", "colon"),
        ("900 ann 3.2.2026 17:9", "colon"),
        ("900 ann 3.2.2026 17:09", "space"),
        ("ann 900 kills: 3", "colon"),
        ("ann:red:20", "colon"),
        ("ann:58:30", "colon"),
        ("name=ann score=900 kills=3", "equals"),
        ("ann - 900 - 3", "dash"),
        ("ann: 900 - 3", "dash"),
        ("ann - 900: 3", "colon"),
        ("ann=900:3", "colon"),
        ("ann = red: 20", "colon"),
        ("Player: ann Score 900", "space"),
        ("ann 900 3", "space"),
        ("ann 2026-01-01 900", "space"),
        ("Player 1 900 3", "space"),
        ("#1 ann 900", "space"),
        ("1. ann: 900", "colon"),
    ] {
        let question = outcome(line, "").unwrap_err();
        assert!(question.starts_with(&format!("line 1: {line:?} may have more")), "{question}");
        assert!(question.contains(&format!("use --separator {separator}")), "{question}");
        let answered = outcome(line, &format!("separator={separator} scale=1"));
        assert!(answered.is_ok_and(|rows| rows.contains('=')), "{line}");
    }
}

#[test]
fn name_with_word_that_begins_with_digit_is_a_question_without_headings() {
    for (line, separator, row) in [
        ("ann 1200 - 3", "dash", "ann 1200=3"),
        ("ann 1200: 3", "colon", "ann 1200=3"),
        ("ann 1200 = 3", "equals", "ann 1200=3"),
        ("ann 1200pts 3", "space", "ann 1200pts=3"),
        ("Player 1 20", "space", "Player 1=20"),
        ("Team 7 Red: 20", "colon", "Team 7 Red=20"),
        ("ann: 1200, 3", "comma", "ann: 1200=3"),
        ("ann 1200;3", "semicolon", "ann 1200=3"),
        ("ann,1200;3", "semicolon", "ann,1200=3"),
        ("1st ann\t3", "tab", "1st ann=3"),
        ("ann 1200 | 3", "bar", "ann 1200=3"),
    ] {
        let file = format!("{line}\n{line}\n");
        let question = outcome(&file, "").unwrap_err();
        assert!(question.contains(&format!("use --separator {separator}")), "{question}");

        let answered = outcome(&file, &format!("separator={separator}"));
        assert_eq!(answered, Ok(format!("{row} {row}")), "{line}");
    }
}

#[test]
fn name_with_digits_needs_no_option_if_it_cannot_include_a_score() {
    for (file, given, rows) in [
        ("R2 D2 20\nann99 30\n", "", "R2 D2=20 ann99=30"),
        ("Jean-Luc - 20\n", "", "Jean-Luc=20"),
        ("2pac,20\nR2 D2,30\n", "", "2pac=20 R2 D2=30"),
        ("Name,Points\nApollo 13,20\n", "", "Apollo 13=20"),
        ("Apollo 13\t20\n", "format=tsv", "Apollo 13=20"),
        ("3 May,ann,20\n4 May,bob,30\n", "player=2 score=3", "ann=20 bob=30"),
        (r#"{"Apollo 13":20}"#, "", "Apollo 13=20"),
    ] {
        assert_eq!(outcome(file, given).as_deref(), Ok(rows), "{file}");
    }
}

const RACE: &str = "Pos,Driver,Laps,Pts\n1,ann,19,25\n2,bob,20,18\n";

#[test]
fn header_lines_take_no_headings_from_earlier_table() {
    let long = format!("Name,Points\n{}\n", "cy,1\n".repeat(70));
    for above in [
        "League,Name,Points,Round\nClub,Spring cup,Custom,3\n\n",
        "League,Name,Points,Round\nClub,Spring cup,Custom,3\n",
        "League,Name,Points\nClub,Spring cup,Custom\n,,\nResults\n",
        &long,
    ] {
        let given = format!("header={}", above.lines().count() + 1);
        let rows = outcome(&format!("{above}{RACE}"), &given);
        assert_eq!(rows.as_deref(), Ok("ann=25 bob=18"), "{above}");
    }

    let huge = format!("Name,Points\n{}\n{RACE}", "cy,1\n".repeat(20_000));
    assert!(outcome(&huge, "header=20003").unwrap_err().contains("delete the lines above"));
}

#[test]
fn header_lines_above_table_without_headings_take_none_from_earlier_table() {
    let rows = "1,ann,19,25\n2,bob,20,18\n";
    let file = format!("League,Name,Points,Round,Track\nClub,Spring cup,Custom,3,Spa\n\n{rows}");

    let unanswered = outcome(&file, "header=3");
    assert_ne!(unanswered.as_deref(), Ok("ann=19 bob=20"));
    assert_eq!(unanswered.ok(), outcome(rows, "header=0").ok());
    assert_eq!(outcome(&file, "header=3 player=2 score=4").as_deref(), Ok("ann=25 bob=18"));
}

#[test]
fn header_lines_that_include_a_row_keep_headings_despite_later_blank_line() {
    let file = format!("{RACE}\n3,cy,21,15\n");
    assert_eq!(outcome(&file, "header=2").as_deref(), Ok("bob=18 cy=15"));
}

#[test]
fn header_lines_keep_headings_above_blank_line_or_subtitle() {
    for (between, given) in [("\n", "header=2"), ("\nGroup A\n", "header=3")] {
        let file = RACE.replacen('\n', &format!("\n{between}"), 1);
        assert_eq!(outcome(&file, given).as_deref(), Ok("ann=25 bob=18"), "{between}");
    }
}

#[test]
fn score_too_fine_for_board_gets_advice_on_its_rules() {
    let copy = "`leaderboard boards set --like BOARD --decimals 2 NEW` and \
        `leaderboard import --scale";
    for (scores, given, advice) in [
        (["4.5", "3.25"], "", "First run `leaderboard boards set --decimals 2 BOARD`"),
        (["4.5", "3.25"], "board=10", "First run `leaderboard boards set --decimals 2 BOARD`"),
        (["1:11.5", "1:12"], "", "`leaderboard boards set --format time --decimals 1 BOARD`"),
        (["4.5", "3.25"], "scored=", &format!("{copy} 100 --all-time-only NEW EXPORT`")),
        (["4.5", "3.25"], "scored=", "--decimals N --reinterpret-scores BOARD`"),
        (["4.5", "3.25"], "scored= board=10", &format!("{copy} 10 --all-time-only NEW EXPORT`")),
        (["4.5", "3.25"], "scored= board=10", "That copies no seasons"),
        (["4.5", "3.25"], "scored= scale=10", "too many decimals: use --round to keep 1"),
    ] {
        let file = format!("name,points\nann,{}\nbob,{}\n", scores[0], scores[1]);
        let question = outcome(&file, given).unwrap_err();
        assert!(question.contains(advice), "{given}: {question}");

        // Over HTTP, a command stays one, and no parameter multiplies the scores.
        let over_http = with_parameter_names(&question);
        assert!(!over_http.contains("scale=10") && !over_http.contains("format="), "{over_http}");
    }
}

#[test]
fn smaller_scale_than_that_of_board_fits_only_stored_scores_of_export() {
    let given = "board=1000 scale=10";
    assert_eq!(outcome("player,score\nann,7125\n", given).as_deref(), Ok("ann=71250"));
    for other in ["player,score\nann,71.5\n", "Name,Points\nann,7125\n"] {
        assert!(outcome(other, given).unwrap_err().contains("does not fit this board"), "{other}");
    }
}

#[test]
fn refused_rows_of_export_keep_its_smaller_scale() {
    let list = |score: &str| {
        format!("line,reason,player,score to scale by 10,metadata\n2,banned,ann,{score},\n")
    };
    assert_eq!(outcome(&list("7125"), "board=1000").as_deref(), Ok("ann=71250"));
    assert!(outcome(&list("71.5"), "board=1000").unwrap_err().contains("does not fit"));
}

#[test]
fn unreadable_headings_in_other_encoding_get_advice_on_encoding() {
    let file = b"Rezultati;;\nIgra\xe8;Bodovi\nann;20\n";
    let (_, faults) = read(file);
    assert!(faults[0].contains("--encoding"), "{faults:?}");
}

const GUILDS: &str = r#"{"111":{"901":{"xp":37,"level":1}},"222":{"902":{"xp":15,"level":1}}}"#;
const QUOTED: &str = "\"Rank,Team,Total\"\n\"1,Foxes,1420\"\n\"2,Owls,1390\"\n";
const EMPTY_PLACES: &str = "70 ann\n20 bob\n0 \n0 \n0 \n";

#[test]
fn refusal_quotes_first_line_and_advises_no_given_option() {
    for (file, given, cause) in [
        (GUILDS, "score=xp", "choose one with --list \"111\" or --list \"222\"\n"),
        (QUOTED, "", "remove those quotes"),
        (QUOTED, "format=csv", "remove those quotes"),
        ("ann#20#\nbob#30#\n", "", "a known separator"),
        ("ann#20#\nbob#30#\n", "player=1 score=2", "a known separator"),
        ("ann - 30 points\nbob - 20 points\n", "", "without a unit"),
        ("ann,30 points\nbob,20 points\n", "", "without a unit"),
        (EMPTY_PLACES, "", "use --separator space --score-column 1 (for the player \"ann\")"),
        (EMPTY_PLACES, "player=2 score=1", "use --separator space (for"),
        (EMPTY_PLACES, "separator=space", "use --score-column 1 (for"),
        ("ann,20\nbob,30\n", "format=tsv", "omit that option"),
        ("[[\"ann\",20]]", "separator=tab", "omit that option"),
    ] {
        let refusal = outcome(file, given).unwrap_err();
        let first_line = quoted(file.lines().next().unwrap().trim());
        assert!(refusal.contains(cause) && refusal.ends_with(&first_line), "{given}: {refusal}");
        for (name, _) in given.split(' ').filter_map(|it| it.split_once('=')) {
            assert!(!refusal.contains(&format!("--{name}")), "{given}: {refusal}");
        }
    }
}

#[test]
fn refused_file_is_read_once_the_advice_is_followed() {
    for (file, given, rows) in [
        (GUILDS, "score=xp list=111", "901=37"),
        (&QUOTED.replace('"', ""), "", "Foxes=1420 Owls=1390"),
        (EMPTY_PLACES, "separator=space score=1", "ann=70 bob=20 !3 !4 !5"),
        (EMPTY_PLACES, "separator=space player=2 score=1", "ann=70 bob=20 !3 !4 !5"),
    ] {
        assert_eq!(outcome(file, given).as_deref(), Ok(rows));
    }
}
