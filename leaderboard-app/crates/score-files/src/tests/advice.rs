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
fn name_with_number_of_its_own_needs_no_option() {
    for (file, rows) in [
        ("Player 1 20\nPlayer 2 30\n", "Player 1=20 Player 2=30"),
        ("Team 7 Red: 20\n", "Team 7 Red=20"),
        ("Apollo 13: 20\n", "Apollo 13=20"),
        ("R2 D2 20\nann99 30\n", "R2 D2=20 ann99=30"),
        ("Jean-Luc - 20\n", "Jean-Luc=20"),
    ] {
        assert_eq!(outcome(file, "").as_deref(), Ok(rows));
    }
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
