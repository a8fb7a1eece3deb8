//! A sheet of an Excel workbook as TSV, in which each row has its line.

use std::error::Error;
use std::io::{Read, Seek, Write};

use calamine::{DataRef, Reader as _, Xlsx};
use leaderboard_app_score_files::DecimalMark;
use zip::ZipArchive;

/// The first bytes of a workbook, which is a zip file.
pub(super) const MAGIC: [u8; 4] = *b"PK\x03\x04";

/// Maximum bytes of the unpacked parts of a workbook, and of the text of its sheet.
const UNPACKED_BYTES_MAX: usize = 256 << 20;
const SHEETS_MAX: usize = 64;

/// The size of a sheet in Excel.
const ROWS_MAX: u32 = 1 << 20;
const COLUMNS_MAX: u32 = 1 << 14;

type Fault = Box<dyn Error>;

/// Writes the `wanted` sheet, or the only one with cells, and returns its name.
pub(super) fn convert(
    file: impl Read + Seek,
    wanted: Option<&str>,
    mark: Option<DecimalMark>,
    to: &mut impl Write,
) -> Result<String, Fault> {
    convert_within(UNPACKED_BYTES_MAX, file, wanted, mark, to)
}

fn too_large(limit: usize) -> Fault {
    format!("it unpacks to more than {} MiB", limit >> 20).into()
}

fn convert_within(
    limit: usize,
    mut file: impl Read + Seek,
    wanted: Option<&str>,
    mark: Option<DecimalMark>,
    to: &mut impl Write,
) -> Result<String, Fault> {
    check_unpacked_size(&mut file, limit)?;
    let mut workbook = Xlsx::new(file)?;
    let (name, width) = choose_sheet(&mut workbook, wanted)?;
    let mut left = limit;
    let mut put = |text: &str| -> Result<(), Fault> {
        left = left.checked_sub(text.len()).ok_or_else(|| too_large(limit))?;
        Ok(to.write_all(text.as_bytes())?)
    };
    // Cell by cell: a range would have memory for all the empty cells between two far ones.
    let mut cells = workbook.worksheet_cells_reader(&name)?;
    let mut last = None;
    while let Some(cell) = cells.next_cell()? {
        let ((row, column), text) = (cell.get_position(), cell_text(cell.get_value(), mark));
        if text.is_empty() {
            continue;
        }
        if last >= Some((row, column)) {
            return Err("its cells are out of order".into());
        }
        let (last_row, last_column) = last.unwrap_or_default();
        let repeat = |text: &str, times: u32| text.repeat(times as usize);
        if row > last_row {
            // All rows are equally wide, so that a note beside the table is no cell too many.
            put(&repeat("\t", last.map_or(0, |_| width - 1 - last_column)))?;
            put(&repeat("\n", row - last_row))?;
        }
        put(&repeat("\t", if row > last_row { column } else { column - last_column }))?;
        put(&text)?;
        last = Some((row, column));
    }
    put("\n")?;
    Ok(name)
}

/// Unpacks all parts, because the sizes that a zip file states need not be true.
fn check_unpacked_size(file: impl Read + Seek, limit: usize) -> Result<(), Fault> {
    let mut archive = ZipArchive::new(file)?;
    let (mut left, mut part) = (limit, Vec::new());
    for at in 0..archive.len() {
        part.clear();
        archive.by_index(at)?.take(left as u64 + 1).read_to_end(&mut part)?;
        left = left.checked_sub(part.len()).ok_or_else(|| too_large(limit))?;
        // calamine reserves memory for as many texts as this attribute announces.
        let text = String::from_utf8_lossy(&part);
        for after in text.split("uniqueCount").skip(1) {
            let after =
                after.trim_start_matches(|c: char| c.is_whitespace() || "=\"'+".contains(c));
            let digits = after.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
            if digits.parse::<usize>().is_ok_and(|count| count > part.len()) {
                return Err("it announces more texts than it has".into());
            }
        }
    }
    Ok(())
}

/// The name of the sheet, and the number of its columns.
fn choose_sheet(
    workbook: &mut Xlsx<impl Read + Seek>,
    wanted: Option<&str>,
) -> Result<(String, u32), Fault> {
    let sheets = workbook.sheets_metadata().iter();
    let sheets = sheets.filter(|sheet| sheet.typ == calamine::SheetType::WorkSheet);
    let names: Vec<String> = sheets.map(|sheet| sheet.name.clone()).collect();
    let mut filled = Vec::new();
    let candidates = names.iter().filter(|name| wanted.is_none_or(|it| it == *name));
    for (at, name) in candidates.enumerate() {
        if at == SHEETS_MAX || filled.len() > 1 {
            filled.clear();
            break;
        }
        let (mut cells, mut width) = (workbook.worksheet_cells_reader(name)?, 0);
        while let Some(cell) = cells.next_cell()? {
            let (row, column) = cell.get_position();
            if row >= ROWS_MAX || column >= COLUMNS_MAX {
                return Err("it has a cell outside of the sheet".into());
            }
            if *cell.get_value() != DataRef::Empty {
                width = width.max(column + 1);
            }
        }
        filled.extend((width > 0).then(|| (name.clone(), width)));
    }
    if filled.len() == 1 {
        return Ok(filled.remove(0));
    }
    let options: Vec<_> =
        names.iter().take(SHEETS_MAX).map(|it| format!("--sheet {it:?}")).collect();
    Err(format!("choose a sheet with scores, with {}", options.join(" or ")).into())
}

fn cell_text(value: &DataRef<'_>, mark: Option<DecimalMark>) -> String {
    let text = match value {
        DataRef::Empty => "",
        DataRef::String(text) | DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => text,
        DataRef::SharedString(text) => text,
        DataRef::Int(number) => return number.to_string(),
        DataRef::Bool(truth) => return truth.to_string(),
        DataRef::Error(error) => return error.to_string(),
        DataRef::Float(number) => return number_text(*number, mark),
        DataRef::DateTime(time) if time.is_duration() || time.as_f64() < 1.0 => {
            let sign = if time.as_f64() < 0.0 { "-" } else { "" };
            let ms = (time.as_f64().abs() * 86_400_000.0).round() as u64;
            return format!("{sign}{}:{:02}.{:03}", ms / 60_000, ms / 1000 % 60, ms % 1000);
        }
        DataRef::DateTime(date) => return format!("date {}", date.as_f64()),
    };
    if !text.contains(['"', '\t', '\r', '\n']) {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('"', "\"\"").replace(['\r', '\n'], " "))
}

/// A number with the 15 digits that Excel keeps.
fn number_text(number: f64, mark: Option<DecimalMark>) -> String {
    let number: f64 = format!("{number:.14e}").parse().unwrap_or(number);
    let text = match number.abs() >= 1e15 {
        // In this form, the import knows that it is no id.
        true => format!("{number:E}").replace('E', "E+"),
        false => number.to_string(),
    };
    // Three decimals could be taken for thousands.
    let is_ambiguous = text.split_once('.').is_some_and(|(_, decimals)| decimals.len() == 3);
    let text = if is_ambiguous { text + "0" } else { text };
    if mark == Some(DecimalMark::Comma) { text.replace('.', ",") } else { text }
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use zip::ZipWriter;
    use zip::write::SimpleFileOptions;

    use super::*;

    const LIMIT: usize = 2 << 20;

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
        let main = link("r", "officeDocument", "xl/workbook.xml");
        add("_rels/.rels", &format!("<Relationships>{main}</Relationships>"));
        add("xl/_rels/workbook.xml.rels", &format!("<Relationships>{links}</Relationships>"));
        add("xl/workbook.xml", &format!("<workbook><sheets>{names}</sheets></workbook>"));
        add("xl/sharedStrings.xml", texts);
        zip.finish().unwrap().into_inner()
    }

    fn read(file: &[u8], sheet: Option<&str>) -> Result<String, String> {
        let mut text = Vec::new();
        let read = convert_within(LIMIT, Cursor::new(file), sheet, None, &mut text);
        read.map(|_| String::from_utf8(text).unwrap()).map_err(|fault| fault.to_string())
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
}
