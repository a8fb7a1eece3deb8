//! Reads the file of an import, as the request's headers and parameters say.

use std::io::Cursor;

use bytes::Bytes;
use http::HeaderMap;
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use leaderboard_app_score_files::{Input, Options, Row, Survey, metadata};
use raft_env::task::spawn_blocking;
use tokio::sync::OwnedSemaphorePermit;

use super::packed_rows::PackedRows;
use super::refused_rows::{RefusedRows, unclear_file};
use crate::rest::boards::export::enum_param;
use crate::rest::common::api::Api;
use crate::rest::common::params::Params;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::request;

/// The media types of files. A page of another site cannot send any of them unasked.
pub(super) const MEDIA_TYPES: [&str; 8] = [
    "text/csv",
    "text/tab-separated-values",
    "application/json",
    "application/jsonl",
    "application/x-ndjson",
    "application/octet-stream",
    // Browsers on Windows call CSV so.
    "application/vnd.ms-excel",
    "application/csv",
];

/// Checks that the body is declared as a file, and returns its encoding if that is declared too.
pub(super) fn parse_upload_charset(headers: &HeaderMap) -> Result<Option<String>, Problem> {
    let declared = request::single_header(headers, &CONTENT_TYPE)?.unwrap_or_default();
    let mut parts = declared.split(';').map(|part| part.trim().to_ascii_lowercase());
    let is_file = parts.next().is_some_and(|essence| MEDIA_TYPES.contains(&&*essence));
    if !is_file || headers.get(CONTENT_ENCODING).is_some_and(|coding| coding != "identity") {
        let detail = "Send the file uncompressed, with `Content-Type: text/csv`, \
            text/tab-separated-values, application/json or application/jsonl.";
        return Err(Problem::client_error(Code::UnsupportedMediaType, detail));
    }
    let charset = parts.find_map(|part| part.strip_prefix("charset=").map(str::to_owned));
    Ok(charset.map(|charset| charset.trim_matches('"').to_owned()))
}

pub(super) fn reading_options(
    params: &mut Params,
    charset: Option<String>,
) -> Result<Options, Problem> {
    let scale = params.text("scale")?.map(|scale| scale.parse()).transpose();
    let mut options = Options::default();
    options.format = enum_param(params, "format")?;
    options.encoding = params.text("encoding")?.or(charset);
    options.decimal_mark = enum_param(params, "decimal_mark")?;
    options.player_column = params.text("player_column")?;
    options.score_column = params.text("score_column")?;
    options.scale =
        scale.map_err(|why| Problem::client_error(Code::WrongType, format!("`scale` {why}.")))?;
    options.separator = enum_param(params, "separator")?;
    options.list = params.text("list")?;
    options.round = params.flag("round")?;
    options.times = enum_param(params, "times")?;
    options.gaps = enum_param(params, "gaps")?;
    options.totals = enum_param(params, "totals")?;
    let lines = params.text("header_lines")?.map(|lines| lines.parse()).transpose();
    options.header_lines = lines.map_err(|_| {
        Problem::client_error(Code::WrongType, "`header_lines` must be a whole number.")
    })?;
    Ok(options)
}

/// Keep the slot for as long as the rows.
pub(super) async fn parse_in_slot(
    api: &Api,
    file: Bytes,
    options: Options,
) -> Result<((PackedRows, RefusedRows, Survey), OwnedSemaphorePermit), Problem> {
    let slot = api.memory.acquire_import_slot()?;
    // The slot goes along, because the parser runs on if the client leaves.
    let parsed = spawn_blocking(move || (parse_rows(&file, options), slot)).await;
    let (parsed, slot) = parsed.map_err(|error| {
        Problem::client_error(Code::Internal, format!("The file could not be parsed: {error}."))
    })?;
    Ok((parsed?, slot))
}

/// The good rows and the bad ones.
pub(super) fn parse_rows(
    file: &[u8],
    options: Options,
) -> Result<(PackedRows, RefusedRows, Survey), Problem> {
    let (mut rows, mut bad) = (PackedRows::default(), RefusedRows::default());
    let survey = Survey::read(Input::Text(Cursor::new(file)), options, |row| match row {
        Ok(row) => match row.metadata.as_deref().map_or(Ok(None), metadata::validate_and_compact) {
            Ok(metadata) => rows.push(&Row { metadata, ..row }),
            Err(error) => bad.add(row.refuse(&format!("the metadata {error}"))),
        },
        Err(row) => bad.add(row),
    });
    let survey = survey.map_err(|stop| unclear_file(&stop.with_parameter_names()))?;
    Ok((rows, bad, survey))
}

#[cfg(test)]
mod tests {
    use super::super::refused_rows::LISTED_MAX;
    use super::*;

    #[test]
    fn question_with_shell_characters_offers_plain_value() {
        for (file, offer) in [
            ("player,a$,zz\nann,17,40\nbea,12,50\n", r#"score_column="a$""#),
            (r#"{"it's!":{"ann":17},"z":{"bea":40}}"#, r#"list="it's!""#),
        ] {
            let problem = parse_rows(file.as_bytes(), Options::default()).err().unwrap();
            let (_, detail) = problem.code_and_detail();
            assert!(detail.contains(offer), "{detail}");
        }
    }

    #[test]
    fn import_counts_all_bad_rows_but_caps_their_list() {
        let file = format!("player,score\n{}a,1\n", "x,\n".repeat(2 * LISTED_MAX));
        let (rows, bad, _) = parse_rows(file.as_bytes(), Options::default()).unwrap();
        assert_eq!((rows.len(), bad.count, bad.listed.len()), (1, 2 * LISTED_MAX, LISTED_MAX));
        // The cluster refuses a row between them.
        let mut refused = RefusedRows::default();
        refused.add(Row { line: 2, ..rows.chunks(1).next().unwrap().remove(0) }.refuse("why"));
        let all = bad.merge(refused);
        assert_eq!((all.count, all.listed.len()), (2 * LISTED_MAX + 1, LISTED_MAX));
        assert_eq!((all.listed[1].player.as_str(), all.listed[2].line), ("a", 3));
    }

    #[test]
    #[ignore = "slow: left to the gate"]
    fn costly_file_takes_a_small_multiple_of_its_bytes() {
        const FILE_BYTES: usize = 1 << 20;
        let numbered = |row: &dyn Fn(usize) -> String| {
            let mut file = String::new();
            for at in 0.. {
                if file.len() >= FILE_BYTES {
                    break;
                }
                file += &row(at);
            }
            file
        };
        let wide = ",0".repeat(30_000);
        let row = |rest: String| numbered(&|at| format!("p{at},1{rest}\n"));
        let files = [
            (4, numbered(&|_| "a,1\n".to_owned())),
            (4, row(wide.clone())),
            (4, numbered(&|_| "a,\n".to_owned())),
            (8, row(String::new())),
            (8, "player,score,bib\n".to_owned() + &numbered(&|at| format!("p{},1,{at}\n", at / 2))),
            (8, numbered(&|at| format!("[\"p{at}\",1{wide}]\n"))),
            (8, numbered(&|at| format!(r#"{{"player":"p{at}","score":1,"metadata":[0{wide}]}}"#))),
            (8, "{".to_owned() + &numbered(&|at| format!(r#""p{at:x}":1,"#)) + r#""a":1}"#),
            // The first rows are kept as cells, to find the header.
            (20, row(",0".repeat(16_000))),
            (20, row(",".repeat(16_000))),
        ];
        for (multiple, file) in files.iter().take(test_size::quick_or_full(2, usize::MAX)) {
            let parse = || drop(parse_rows(file.as_bytes(), Options::default()));
            let peak = allocation_counter::measure(parse).bytes_max;
            assert!(peak <= multiple * FILE_BYTES as u64, "{peak} bytes for {}", &file[..40]);
        }
    }

    #[test]
    fn imported_metadata_is_validated_and_compacted() {
        let deep = "[".repeat(33) + &"]".repeat(33);
        let wide = format!("[1,{}2]", " ".repeat(5000));
        let file = ["[1, 2]", &wide, "1e999", r#""\ud83d""#, &deep]
            .map(|metadata| format!(r#"{{"player":"a","score":1,"metadata":{metadata}}}"#));
        let (rows, bad, _) = parse_rows(file.join("\n").as_bytes(), Options::default()).unwrap();
        let rows = rows.chunks(9).next().unwrap();
        let kept: Vec<_> = rows.iter().map(|row| row.metadata.as_deref()).collect();
        assert_eq!((kept, bad.count), (vec![Some("[1,2]"); 2], 3));
    }
}
