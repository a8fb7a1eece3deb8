//! Limits of workbooks, and what their cells mean.

use std::io::{Cursor, Write as _};

use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::*;

const LIMIT: usize = 2 << 20;
const STYLES: &str = r#"<styleSheet>
    <numFmts><numFmt numFmtId="164" formatCode="&quot;P&quot;\-000"/>
        <numFmt numFmtId="165" formatCode="\+m:ss"/><numFmt numFmtId="166" formatCode="00\:00"/></numFmts>
    <cellXfs><xf numFmtId="0"/><xf numFmtId="164"/><xf numFmtId="21"/><xf numFmtId="2"/>
        <xf numFmtId="165"/><xf numFmtId="166"/></cellXfs>
</styleSheet>"#;

/// A workbook with sheets `s0`, `s1`, … of these cells, and these shared texts.
fn workbook(sheets: &[&str], texts: &str) -> Vec<u8> {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    let mut add = |name: &str, xml: &str| {
        zip.start_file(name, SimpleFileOptions::default()).unwrap();
        zip.write_all(xml.as_bytes()).unwrap();
    };
    let link = |id: &str, kind: &str, to: &str| {
        let kinds = "http://schemas.openxmlformats.org/officeDocument/2006/relationships";
        format!(r#"<Relationship Id="{id}" Type="{kinds}/{kind}" Target="{to}"/>"#)
    };
    let (mut names, mut links) = (String::new(), String::new());
    for (at, cells) in sheets.iter().enumerate() {
        let path = format!("worksheets/s{at}.xml");
        let xml = format!("<worksheet><sheetData><row>{cells}</row></sheetData></worksheet>");
        add(&format!("xl/{path}"), &xml);
        names += &format!(r#"<sheet name="s{at}" r:id="r{at}"/>"#);
        links += &link(&format!("r{at}"), "worksheet", &path);
    }
    links += &link("s", "styles", "styles.xml");
    add("xl/styles.xml", STYLES);
    let calculation = r#"<calcPr fullCalcOnLoad="1"/>"#;
    let main = link("r", "officeDocument", "xl/workbook.xml");
    add("_rels/.rels", &format!("<Relationships>{main}</Relationships>"));
    add("xl/_rels/workbook.xml.rels", &format!("<Relationships>{links}</Relationships>"));
    add("xl/workbook.xml", &format!("<workbook><sheets>{names}</sheets>{calculation}</workbook>"));
    add("xl/sharedStrings.xml", texts);
    zip.finish().unwrap().into_inner()
}

fn read(file: &[u8], sheet: Option<&str>) -> Result<String, String> {
    let sheet = Sheet::read_within(LIMIT, Cursor::new(file), sheet).map_err(|it| it.to_string())?;
    Ok(String::from_utf8(sheet.fingerprint(DecimalMark::Point)).unwrap())
}

const ADA: &str = "<sst><si><t>ada</t></si></sst>";
const ROW: &str = r#"<c r="A2" t="s"><v>0</v></c><c r="C2"><v>61.254999999999995</v></c>"#;

#[test]
fn workbook_with_several_filled_sheets_needs_a_choice() {
    assert_eq!(read(&workbook(&["", ROW], ADA), None).unwrap(), "\nada\t\t61.2550\n");
    let two = workbook(&[ROW, r#"<c r="A1"><v>76500000000000001</v></c>"#], ADA);
    assert!(read(&two, None).unwrap_err().contains(r#"--sheet "s0" or --sheet "s1""#));
    assert_eq!(read(&two, Some("s1")).unwrap(), "7.65E+16\n");
}

#[test]
fn workbook_beyond_the_limit_is_refused_whatever_it_states() {
    let mut bomb = workbook(&[&" ".repeat(LIMIT)], ADA);
    assert!(read(&bomb, None).unwrap_err().contains("more than 2 MiB"));
    let directory = bomb.windows(4).position(|it| it == b"PK\x01\x02").unwrap();
    for size in [22, directory + 24] {
        bomb[size..size + 4].copy_from_slice(&100_u32.to_le_bytes());
    }
    assert!(read(&bomb, None).is_err());
    let texts = ADA.replace("<sst>", r#"<sst uniqueCount="99999999999999999">"#);
    assert!(read(&workbook(&[ROW], &texts), None).unwrap_err().contains("announces"));
    let long = ADA.replace("ada", &"a".repeat(LIMIT / 2));
    let repeated = r#"<c t="s"><v>0</v></c>"#.repeat(3);
    assert!(read(&workbook(&[&repeated], &long), None).unwrap_err().contains("more than"));
}

#[test]
fn sparse_sheet_takes_no_room_for_empty_rows() {
    let corners = format!(r#"{ROW}<c r="XFD1048576"><v>1</v></c>"#);
    assert!(read(&workbook(&[&corners], ADA), None).unwrap().ends_with("\t1\n"));
    let edge: String = (1..200).map(|row| format!(r#"<c r="XFD{row}"><v>1</v></c>"#)).collect();
    assert!(read(&workbook(&[&edge], ADA), None).unwrap_err().contains("more than"));
}

/// The outcome of a sheet with rows such as `ada|41`. The cell `7@1` has
/// a style, and `=B2~7` is a formula with its result. `after` follows the cells.
fn outcome(rows: &[&str], after: &str, words: &str) -> Result<String, String> {
    let cell = |text: &str| match (text.split_once('~'), text.split_once('@')) {
        (Some((formula, value)), _) => format!("<c><f>{}</f><v>{value}</v></c>", &formula[1..]),
        (_, Some((value, style))) => format!(r#"<c s="{style}"><v>{value}</v></c>"#),
        _ if text.parse::<f64>().is_ok() => format!("<c><v>{text}</v></c>"),
        _ => format!(r#"<c t="inlineStr"><is><t>{text}</t></is></c>"#),
    };
    let rows: Vec<String> = rows.iter().map(|row| row.split('|').map(cell).collect()).collect();
    let file = workbook(&[&(rows.join("</row><row>") + after)], ADA);
    let sheet = Sheet::read(Cursor::new(file), None).unwrap();
    crate::tests::outcome_of(crate::Input::Sheet(sheet.into()), words)
}

#[test]
fn typed_cells_are_read_as_the_sheet_shows_them() {
    for (rows, words, expected) in [
        (&["7@1|1.234", "12345@1|2"][..], "scale=1000", "P-007=1234 P-12345=2000"),
        (&["ada|=C2+D2~0", "bo|=C3+D3~7"], "", "ada=0 bo=7"),
        (&["ada|4", "bo|2", "Keskiarvo|=AVERAGE(B2:B3)~0"], "", "ada=4 bo=2 !4"),
        (&["ada|4", "bo|=B2+1~5", "cy|=SUM(Laps!B2:B3)~3"], "", "ada=4 bo=5 cy=3"),
        (&["ada|1.0417013888888889@2"], "board=1", "ada=90003"),
        (&["ada|0.125@2", "bo|0.12503472222222@2"], "board=1", "ada=10800 bo=10803"),
        (&["ada|0.03125@2", "bo|0.003125@4"], "board=1 gaps=add", "ada=2700 bo=2970"),
        (&["ada|1842@5"], "board=1", "ada=1122"),
        (&["ada|945@5", "bo|975@5"], "board=100 times=m:s:f", "ada=945 bo=975"),
        (&["ada|9", "=bo~|5", "=cy~0|3"], "", "ada=9 !3 !4"),
        (&["ada|41@3"], "board=100", "ada=4100"),
        (&["1234567890123450|1", "bo|1234567890123456"], "", "!2 bo=1234567890123456"),
    ] {
        let rows = [&["Name|Score"], rows].concat();
        assert_eq!(outcome(&rows, "", words).as_deref(), Ok(expected));
    }
    assert!(outcome(&["Name|Score", "ada|=C2~"], "", "").unwrap_err().contains("never calculated"));
}

#[test]
fn formula_over_totals_of_its_row_is_a_total() {
    let rows = ["Name|R|Score", "ada|4|=2*B2~8", "bo|1|=B3+B2~5", "Best|=MAX(B2:B3)~4|=2*B4~8"];
    assert_eq!(outcome(&rows, "", "").unwrap(), "ada=8 bo=5 !4");
}

#[test]
fn merged_name_holds_for_each_of_its_scores() {
    let rows = ["Name|Score|Note", "ada|4", "|5", "||late", "|6"];
    assert_eq!(outcome(&rows, r#"<mergeCell ref="A2:A4"/>"#, "").unwrap(), "ada=4 ada=5 !5");
    let to_the_end = r#"<mergeCell ref="A2:A1048576"/>"#;
    assert!(outcome(&rows, to_the_end, "").unwrap().starts_with("ada=4 ada=5"));
}

#[test]
fn hidden_column_counts_only_on_request() {
    let hidden = r#"<col min="2" max="2" hidden="true"/>"#;
    let read = |words| outcome(&["Name|Score|Points", "ada|4|5"], hidden, words);
    assert!(read("").unwrap_err().contains("--hidden skip"));
    let answers = ["hidden=skip", "hidden=keep", "score=Score"];
    assert_eq!(answers.map(|it| read(it).unwrap()), ["ada=5", "ada=4", "ada=4"]);
}
