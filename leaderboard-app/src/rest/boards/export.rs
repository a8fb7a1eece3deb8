//! `GET /v1/boards/{board}/export`: a whole ranking as a file.

use std::io::{self, Write};
use std::sync::Arc;

use clap::ValueEnum;
use http::HeaderValue;
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use leaderboard_app_http::body::{Request, Response};
use leaderboard_app_http::headers::EXPORT_ROWS;
use leaderboard_app_http::openapi::Document;
use leaderboard_app_http::routes;
use leaderboard_app_score_files::{ExtraColumns, Format, Writer};
use leaderboard_app_state::ranking::standings::Lines;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use raft_env::sim;
use serde_json::json;

use super::view::{RankingQuery, RankingView, with_season_param};
use crate::rest::common::api::Api;
use crate::rest::common::download::DownloadPermit;
use crate::rest::common::params::Params;
use crate::rest::common::path;
use crate::rest::common::problem::{Code, Problem};
use crate::rest::common::read::PARAMETER;

/// Maximum number of exports at once: each keeps its version of the ranking until it is sent.
pub(crate) const EXPORTS_MAX: usize = 8;

/// The size of the pieces in which a file is sent.
const PIECE_BYTES: usize = 64 << 10;

/// Sends the ranking as it is now. Later changes do not affect the file, and do not wait for it.
pub(super) async fn export(api: Arc<Api>, request: Request) -> Result<Response, Problem> {
    let board = path::board(&request)?;
    let allowed = &["format", "spreadsheet", "ranks", "names", "season", PARAMETER];
    let mut params = Params::from_query(request.uri().query(), allowed)?;
    let query = RankingQuery::from_request(&request, &mut params, api.request_timeout)?;
    let format = enum_param(&mut params, "format")?.unwrap_or(Format::Csv);
    let for_spreadsheet = params.flag("spreadsheet")?;
    let (rank, display_name) = (params.flag("ranks")?, params.flag("names")?);
    let (media_type, extension) = match format {
        Format::Json | Format::Jsonl if for_spreadsheet => {
            return Err(Problem::client_error(
                Code::WrongType,
                "`spreadsheet` is for csv and tsv.",
            ));
        }
        Format::Csv => ("text/csv; charset=utf-8", "csv"),
        Format::Tsv => ("text/tab-separated-values; charset=utf-8", "tsv"),
        Format::Json => ("application/json", "json"),
        Format::Jsonl => ("application/jsonl", "jsonl"),
        Format::Redis => {
            let detail = "`format` must be csv, tsv, json or jsonl.";
            return Err(Problem::client_error(Code::WrongType, detail));
        }
    };
    let slot = DownloadPermit::acquire(&api, &api.exports, EXPORTS_MAX, "exports")?;
    let slot = slot.yielding_to(&api.exports);
    let file = |view: RankingView<'_>| {
        let scores = view.scores.capture();
        let body = slot.stream_body(move |to| {
            let lines = scores.into_lines();
            let metadata = lines.iter().any(|line| line.metadata.is_some());
            let columns = ExtraColumns { rank, display_name, metadata };
            write_export(&lines, format, columns, for_spreadsheet, to)
        });
        let name = view.season.map_or_default(|season| format!("-{season}"));
        let name = format!("{}{name}.{extension}", view.board.id());
        // `curl -OJ` knows only the plain name.
        let plain = name.replace(|c: char| !c.is_ascii_alphanumeric() && !"-.".contains(c), "_");
        let name = utf8_percent_encode(&name, NON_ALPHANUMERIC);
        let name = format!("attachment; filename=\"{plain}\"; filename*=UTF-8''{name}");
        let name = HeaderValue::try_from(name);
        let mut response = Response::new(body);
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        headers.insert(CONTENT_DISPOSITION, name.expect("it is percent-encoded"));
        headers.insert(EXPORT_ROWS, view.scores.len().into());
        Ok(response)
    };
    query.read_ranking(&api, &board, file).await
}

fn write_export(
    lines: &Lines,
    format: Format,
    columns: ExtraColumns,
    for_spreadsheet: bool,
    to: &mut dyn Write,
) -> io::Result<()> {
    let mut piece = Vec::with_capacity(PIECE_BYTES + 1024);
    let begin = if for_spreadsheet { Writer::for_spreadsheet } else { Writer::new };
    let mut writer = begin(format, columns, &mut piece);
    for line in lines.iter() {
        writer.write_row(&line, &mut piece);
        if piece.len() >= sim::knob("bytes in a piece of an export", PIECE_BYTES, 32) {
            to.write_all(&piece)?;
            piece.clear();
        }
    }
    writer.finish(&mut piece);
    if piece.is_empty() { Ok(()) } else { to.write_all(&piece) }
}

/// One of a few values, if it was given.
pub(super) fn enum_param<T: ValueEnum>(
    params: &mut Params,
    name: &str,
) -> Result<Option<T>, Problem> {
    let Some(text) = params.text(name)? else { return Ok(None) };
    T::from_str(&text, true).map(Some).map_err(|_| {
        let known = T::value_variants().iter().filter_map(ValueEnum::to_possible_value);
        let known: Vec<_> = known.map(|value| value.get_name().to_owned()).collect();
        let detail = format!("`{name}` must be one of: {}.", known.join(" "));
        Problem::client_error(Code::WrongType, detail)
    })
}

pub(super) fn add_to_openapi(document: &mut Document) {
    let formats = json!({ "enum": ["csv", "tsv", "json", "jsonl"], "default": "csv" });
    let export = document.operation(&routes::EXPORT, "exportBoard", "Download a ranking as a file");
    with_season_param(export)
        .with_description("All players at one moment, best first. `import` reads the file.")
        .query("format", "The format of the file.", &formats)
        .query(
            "spreadsheet",
            "Write a table in which a spreadsheet keeps accents and long ids.",
            &json!({ "type": "boolean" }),
        )
        .query("ranks", "Add the column `rank`.", &json!({ "type": "boolean" }))
        .query("names", "Add the column `display_name`.", &json!({ "type": "boolean" }))
        .board_read()
        .with_rows_header()
        .media_response("text/csv", "The file")
        .finish();
}
