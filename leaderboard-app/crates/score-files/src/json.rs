//! Reads the rows of a JSON file. Their place is not known beforehand. They may be the members of
//! one list or object at any depth, or top-level values (*documents*) one after another.
//!
//! So a first pass, `find_rows`, walks the file and notes each place whose members look like rows.
//! If there are several, it *asks*: it fails with a message that offers `--list` for each. A second
//! pass, `next_row`, reads the members at the chosen place.
//!
//! A *wrapper* is an object around the rows, such as `{"total": 2, "rows": […]}`. The fields of a
//! row are also called *columns*, because the rules for the headings of a table choose among them.

use std::collections::BTreeMap;
use std::io::Read;

use serde_json::value::RawValue;

use super::census::question_without_rows;
use super::columns::{
    ColumnError, ColumnSelection, Columns, OF_PLAYER, OF_SCORE, list_names, split_joined,
};
use super::display_name::{DisplayName, NameColumn};
use super::headings::{KEY, is_player_name};
use super::number::{DecimalMark, is_number};
use super::options::Options;
use super::record::{Cell, Record};
use super::text::TextReader;
use super::{BadRow, Cells, Format, RowError, fatal_error, quoted};

mod candidates;
mod cursor;
use candidates::{Candidates, note};
use cursor::{
    JsonCursor, OUTSIDE, Step, has_several_documents, peek_value, skip_comments, take_value,
};

/// How many keys the path of a column, such as `user.profile.name`, can have.
const PARTS_MAX: usize = 4;

/// How many fields of the first row are looked for in a row with other fields.
const COLUMNS_MAX: usize = 64;

pub(crate) struct Json {
    cursor: JsonCursor,
    /// The path of the list or object with the rows. `None` if each line is a row. The file is then
    /// read line by line, so that a broken line does no harm to the others.
    path: Option<String>,
    /// The columns that the user has named.
    chosen: ColumnSelection,
    /// The columns of the first row.
    pub(crate) columns: Option<Columns>,
    /// The column with display names, if the user has named one.
    pub(crate) name_column: Option<NameColumn>,
    /// Whether any row so far has the key of the display names.
    has_name_key: bool,
    /// The line and the field names of the first value that lacked the player or the score.
    first_without_columns: Option<(u64, Vec<String>)>,
}

/// Whether a file that begins with `head` is JSON. An opening bracket is not enough, because a
/// table may begin with a name that has a clan's tag, such as `[TSM]Bob`.
pub(crate) fn detect(head: &[u8], options: &Options) -> bool {
    let head = skip_comments(head);
    if !matches!(head.first(), Some(b'[' | b'{')) || options.separator.is_some() {
        return false;
    }
    if let Some(format) = options.format {
        return matches!(format, Format::Json | Format::Jsonl);
    }

    // It is JSON if the opening brackets are followed by a quote or by nothing, as no tag is.
    let mut inside = head;
    while let [b'[' | b'{', rest @ ..] = inside {
        inside = skip_comments(rest);
    }
    if matches!(inside.first(), None | Some(b'"' | b'\'')) {
        return true;
    }

    // A tag such as `[1]` is valid JSON too. But it has no comma, and a name and a score follow it.
    let mut values = serde_json::Deserializer::from_slice(head).into_iter::<&RawValue>();
    match values.next() {
        Some(Ok(first)) if first.get().contains(',') => true,
        Some(Ok(_)) => {
            let ends_with_digit = head.trim_ascii_end().last().is_some_and(u8::is_ascii_digit);
            values.all(|it| it.is_ok()) && !ends_with_digit
        }
        // The value is valid as far as `head` goes.
        Some(Err(error)) => error.is_eof(),
        None => false,
    }
}

/// The fields of a value that may be a row, each as JSON text. The fields of an object are named by
/// their keys, and those of a list by their numbers from 1. The `41` in `"ada": 41` is one field,
/// named `score`.
struct Fields<'a> {
    names: Vec<String>,
    values: Vec<&'a str>,
    is_list: bool,
}

impl<'a> Fields<'a> {
    /// If `value` is a member of an object, `key` is its key as JSON text. That key may be the
    /// player, so it becomes a further field, named `KEY`.
    fn parse(value: &'a str, key: Option<&'a str>, options: &Options) -> serde_json::Result<Self> {
        let is_list = value.starts_with('[') && key.is_none();
        let mut fields: Vec<(String, &str)> = if is_list {
            let values: Vec<&RawValue> = serde_json::from_str(value)?;
            (1_u32..).map(|at| at.to_string()).zip(values.into_iter().map(RawValue::get)).collect()
        } else if key.is_some() && !value.starts_with('{') {
            vec![("score".to_owned(), value.trim())]
        } else {
            parse_object(value)?.into_iter().map(|(name, value)| (name, value.get())).collect()
        };

        // A column that the user has named by a path, such as `user.name`, becomes a field too.
        let players = options.player_column.iter().flat_map(|it| split_joined(it));
        for path in players.chain(options.score_column.as_deref()) {
            if let Some(nested) = nested_value(value, path) {
                fields.insert(0, (path.to_owned(), nested));
            }
        }
        if let Some(key) = key
            && fields.iter().all(|(name, _)| name != KEY)
        {
            fields.push((KEY.to_owned(), key));
        }
        let (names, values) = fields.into_iter().unzip();
        Ok(Self { names, values, is_list })
    }
}

fn parse_object(value: &str) -> serde_json::Result<BTreeMap<String, &RawValue>> {
    serde_json::from_str(value)
}

/// The value at a path of several keys, such as `user.name`.
fn nested_value<'a>(value: &'a str, path: &str) -> Option<&'a str> {
    // The lengths are compared first, because the user's path may be very long, and this function
    // runs for each row.
    if path.len() >= value.len() || !path.contains('.') {
        return None;
    }
    let member = |value, name| Some(parse_object(value).ok()?.get(name)?.get());
    path.splitn(PARTS_MAX, '.').try_fold(value, member)
}

fn is_container(value: &str) -> bool {
    value.starts_with(['[', '{'])
}

/// The content of a JSON string, an empty text for `null`, and any other value as it is written.
fn text_of(value: &str) -> String {
    match serde_json::from_str(value) {
        Ok(text) => text,
        Err(_) if value == "null" => String::new(),
        Err(_) => value.to_owned(),
    }
}

/// Goes into a value that is no row, in order to search it for rows. `is_nested` says that it is a
/// list or an object.
///
/// A plain value may be the score in `"ada": 41`, so its parent counts such scores. The parent also
/// notes whether it has an *odd* member, which is neither a number nor a row.
fn enter_other_value<R: Read>(
    cursor: &mut JsonCursor,
    text: &mut TextReader<R>,
    key: Option<&str>,
    is_nested: bool,
) -> Result<(), RowError> {
    if is_nested && let Some(parent) = cursor.parent() {
        parent.is_odd = true;
    }
    let plain_value = cursor.enter(text, key)?;
    if let Some(plain) = plain_value
        && let Some(parent) = cursor.parent()
    {
        let plain = text_of(plain.trim());
        parent.scores += u64::from(plain.is_empty() || is_number(&plain));
        parent.is_odd |= !is_number(&plain);
    }
    Ok(())
}

/// The cells of a row in the order of the `first` row's fields, as the checks that compare rows
/// need them. `first` notes which of its keys this row lacks.
fn cells_in_order(first: &mut Columns, names: &[String], values: &[&str]) -> Vec<Cell> {
    let cell = |value: &&str| Cell { text: text_of(value), ..Cell::default() };
    // A first row such as `["ada", 41]` has no names, so the order is taken as it is.
    if first.names == names || first.names.is_empty() {
        return values.iter().map(cell).collect();
    }
    // The number of cells is limited, or else a first row with very many fields would make every
    // short row after it expensive.
    let fields: BTreeMap<_, _> = names.iter().zip(values).collect();
    let of_first = first.names.iter().take(COLUMNS_MAX);
    for (at, name) in of_first.clone().enumerate() {
        if !fields.contains_key(name) {
            first.optional.insert(at);
        }
    }
    first.has_unlisted_keys |= names.len() > first.names.len();
    of_first.map(|name| fields.get(name).copied().map_or_default(cell)).collect()
}

/// A value at the place of the rows.
struct RawRow {
    line: u64,
    /// Its key, if it is a member of an object.
    key: Option<String>,
    /// Its JSON text.
    value: String,
}

/// How much a value looks like a row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Likeness {
    Sure,
    /// It counts as a row only if no value in the file is `Sure`.
    Possible,
    /// It has a player's name and a field such as `total`, but also a list that may have the rows.
    RowOrWrapper,
    /// It has a player and a score, and also a list that may have the rows. Among other values it
    /// is a row. As the only document of a file, it may be a wrapper.
    RowWithList,
    No,
}

impl Json {
    /// Finds the rows. The text has to be rewound afterwards.
    pub(crate) fn open<R: Read>(
        text: &mut TextReader<R>,
        options: &Options,
    ) -> Result<Self, RowError> {
        let (cursor, chosen) = (JsonCursor::default(), ColumnSelection::from_options(options));
        let mut json = Self {
            cursor,
            path: None,
            chosen,
            columns: None,
            name_column: None,
            has_name_key: false,
            first_without_columns: None,
        };

        // If the first line is a whole row, then the file has one row on each line.
        let first =
            skip_comments(text.buffered()).split(|byte| matches!(byte, b'\r' | b'\n')).next();
        let first = String::from_utf8_lossy(first.unwrap_or_default());
        let has_several = has_several_documents(text.buffered());
        let is_lines = first.starts_with('{')
            && match json.likeness(&first, None, options) {
                Likeness::RowWithList => has_several,
                likeness => likeness == Likeness::Sure,
            };
        if options.list.is_some() || !is_lines {
            json.path = Some(json.find_rows(text, options, has_several)?);
        }
        Ok(json)
    }

    /// Judges one value. `key` is its key if it is a member of an object.
    fn likeness(&self, value: &str, key: Option<&str>, options: &Options) -> Likeness {
        if !is_container(value) {
            return Likeness::No;
        }
        // Only the presence of a key matters here, so an empty JSON string stands in for it.
        let blank_key = key.map(|_| "\"\"");
        let Ok(Fields { names, values, is_list }) = Fields::parse(value, blank_key, options) else {
            return Likeness::No;
        };

        // A row such as `["ada", 41]`. Without a string, as in `[7, 41]`, it may be any numbers.
        if is_list {
            let is_plain = values.len() > 1 && !values.iter().any(|it| is_container(it));
            let has_name = values.iter().any(|it| it.starts_with('"'));
            return match is_plain && values.iter().any(|it| is_number(&text_of(it))) {
                true if has_name => Likeness::Sure,
                true => Likeness::Possible,
                false => Likeness::No,
            };
        }

        // Whether a field is a list of lists or objects, which could be the real rows.
        let has_list = names.iter().zip(&values).any(|(name, value)| {
            let first = value.strip_prefix('[').map(str::trim_start);
            first.is_some_and(is_container) && !name.eq_ignore_ascii_case("metadata")
        });
        let has_name = names.iter().any(|name| is_player_name(name));
        // A column is *weak* if it was guessed from a vague name, such as `total` for the score.
        match Columns::from_names(&names, &self.chosen) {
            Ok(columns) if is_container(values[columns.score]) => Likeness::No,
            Ok(columns) if columns.is_weak[OF_SCORE] && has_list && has_name => {
                Likeness::RowOrWrapper
            }
            Ok(columns) if columns.is_weak[OF_SCORE] && has_list => Likeness::No,
            // The player may be only the object's key, as in `"paging": {"total": 2}`.
            Ok(columns) if key.is_some() && columns.is_weak[OF_PLAYER] => Likeness::Possible,
            Ok(_) if has_list => Likeness::RowWithList,
            Ok(_) => Likeness::Sure,
            // Several fields could be the player or the score, but it is a row either way.
            Err(ColumnError::Ambiguous(_)) if !has_list => Likeness::Sure,
            Err(_) if key.is_some() && has_name && !has_list => Likeness::Possible,
            Err(_) => Likeness::No,
        }
    }

    /// The path of the list or object with the rows. If the user has given it with `--list`, this
    /// only checks that it exists. `has_several` says whether the file has several documents.
    fn find_rows<R: Read>(
        &self,
        text: &mut TextReader<R>,
        options: &Options,
        has_several: bool,
    ) -> Result<String, RowError> {
        let (mut cursor, mut documents) = (JsonCursor::default(), 0_u64);
        let mut candidates = Candidates::default();
        loop {
            let key = match cursor.step(text)? {
                Step::End => break,
                // The user's list exists, and is empty.
                Step::Closed(it) if options.list.as_ref() == Some(&it.path) => return Ok(it.path),
                Step::Closed(it) => {
                    candidates.close(&it);
                    continue;
                }
                Step::Value(key) => key,
            };
            if let Some(list) = &options.list
                && list == cursor.path()
            {
                return Ok(list.clone());
            }

            let (is_list_item, is_in_list) = match cursor.parent() {
                Some(parent) => (parent.is_list, parent.is_in_list),
                None => {
                    documents += 1;
                    (false, false)
                }
            };
            let is_nested = matches!(text.peek()?, Some(b'[' | b'{'));
            // An object in a row of a list is a part of that row.
            let may_be_row = options.list.is_none() && is_nested && (is_list_item || !is_in_list);
            let is_alone = !has_several && cursor.parent().is_none();
            let likeness = if may_be_row && let Some(value) = peek_value(text)? {
                let value = String::from_utf8_lossy(value);
                let is_broken = || serde_json::from_str::<&RawValue>(&value).is_err();
                match self.likeness(&value, key.as_deref(), options) {
                    // An item that is no valid JSON may be a damaged row.
                    Likeness::No if is_list_item && is_broken() => Likeness::Possible,
                    Likeness::RowWithList if is_alone => Likeness::RowOrWrapper,
                    Likeness::RowWithList => Likeness::Sure,
                    likeness => likeness,
                }
            } else {
                Likeness::No
            };

            // If the value may be a row, then the container around it may be the place of the rows.
            match likeness {
                Likeness::Sure | Likeness::RowOrWrapper => {
                    note(&mut candidates.sure, cursor.path());
                }
                Likeness::Possible => note(&mut candidates.possible, cursor.path()),
                _ if is_list_item && is_nested => note(&mut candidates.possible, cursor.path()),
                _ => {}
            }
            if matches!(likeness, Likeness::Sure | Likeness::Possible) {
                take_value(text)?;
                continue;
            }

            enter_other_value(&mut cursor, text, key.as_deref(), is_nested)?;
        }
        match &options.list {
            Some(list) => {
                fatal_error(1, format!("--list {} is no list or object in it", quoted(list)))
            }
            None => candidates.choose(documents, options),
        }
    }

    /// Whether the rows have keys, and so need no heading among them.
    pub(crate) fn has_keys(&self) -> bool {
        // The fields of a list have their numbers as names.
        let is_key = |(name, number): (&String, usize)| name.parse() != Ok(number);
        self.columns.as_ref().is_none_or(|it| it.names.iter().zip(1..).any(is_key))
    }

    /// Tells the user how the file is read: where the rows are, and which columns count.
    pub(crate) fn reading(&self) -> String {
        let place = match self.path.as_deref() {
            // The rows are the lines, or the documents.
            None | Some(OUTSIDE) => " lines".to_owned(),
            // The rows are the members of the outermost list or object.
            Some(".") => String::new(),
            Some(path) => format!(", the rows in {}", quoted(path)),
        };
        format!("JSON{place}{}", self.columns.as_ref().map_or_default(Columns::reading))
    }

    fn next_value<R: Read>(
        &mut self,
        text: &mut TextReader<R>,
    ) -> Result<Option<RawRow>, RowError> {
        let Some(path) = &self.path else {
            while let Some((at, line)) = text.next_line()? {
                if !skip_comments(line.as_bytes()).is_empty() {
                    // Some programs put commas between the lines.
                    let value = line.trim().trim_end_matches(',').to_owned();
                    return Ok(Some(RawRow { line: at, key: None, value }));
                }
            }
            return Ok(None);
        };
        loop {
            match self.cursor.step(text)? {
                Step::End => return Ok(None),
                Step::Closed(_) => {}
                Step::Value(key) if self.cursor.path() == path => {
                    let line = text.line_number();
                    return Ok(Some(RawRow { line, key, value: take_value(text)? }));
                }
                Step::Value(key) => drop(self.cursor.enter(text, key.as_deref())?),
            }
        }
    }

    pub(crate) fn next_row<R: Read>(
        &mut self,
        text: &mut TextReader<R>,
        options: &Options,
    ) -> Result<Option<Cells>, RowError> {
        let Some(RawRow { line, key, value }) = self.next_value(text)? else {
            self.check_columns_found(options)?;
            return Ok(None);
        };
        // A refused row without known columns shows its whole text in the place of the player.
        let whole = || BadRow { line, player: value.clone(), ..BadRow::default() };
        let key = key.map(|key| serde_json::Value::from(key).to_string());
        let fields = match Fields::parse(&value, key.as_deref(), options) {
            Ok(fields) => fields,
            Err(error) => return whole().reject(&format!("it is not a JSON object: {error}")),
        };
        let Some(columns) = self.columns_of(line, &fields, options)? else {
            self.first_without_columns.get_or_insert((line, fields.names));
            return whole().reject("it lacks the player or the score");
        };

        let display_name = self.display_name(line, &value, &fields, &columns, options)?;
        let Fields { names, values, .. } = fields;
        // Spaces around a name are kept in our own exports, and when reading as release 0.1.1 did.
        let trims = !columns.are_of_export() && !options.is_legacy;
        let player = columns.join_player(trims, |at| text_of(values[at]));
        let score = text_of(values[columns.score]);
        let metadata = columns.metadata.map(|at| values[at].to_owned());
        let row = BadRow { line, player, score, metadata, display_name, why: String::new() };
        // A JSON number always has a point as its decimal mark. Only a string may have a comma.
        let is_text = values[columns.score].starts_with('"');
        let mark = if is_text { options.decimal_mark } else { Some(DecimalMark::Point) };
        let name = values[columns.player];

        let first = self.columns.get_or_insert_with(|| columns.clone());
        if first.names != names && !first.names.is_empty() {
            // This row may have an id, or another possible player or score, that the first lacks.
            first.adopt_companions(&columns, COLUMNS_MAX);
        }
        let cells = cells_in_order(first, &names, &values);

        if !name.starts_with(|c: char| c == '"' || c == '-' || c.is_ascii_digit()) {
            let why = format!("the name is neither a text nor a number, but {}", quoted(name));
            return BadRow { player: String::new(), ..row }.reject(&why);
        }
        Ok(Some(Cells {
            row,
            mark,
            record: Record { line, cells, ..Record::default() },
            ..Cells::default()
        }))
    }

    /// At the end of the file, fails if no row had a column that is needed.
    fn check_columns_found(&self, options: &Options) -> Result<(), RowError> {
        match (&self.columns, &self.first_without_columns, &self.name_column) {
            (None, Some((line, names)), _) => fatal_error(*line, list_names(names, options)),
            (Some(first), _, Some(column)) if !self.has_name_key => column.missing(1, &first.names),
            _ => Ok(()),
        }
    }

    /// The display name in `row`, if the user has named a column for it and this row has one.
    fn display_name(
        &mut self,
        line: u64,
        row: &str,
        fields: &Fields<'_>,
        columns: &Columns,
        options: &Options,
    ) -> Result<Option<Box<DisplayName>>, RowError> {
        let Some(column) = &self.name_column else { return Ok(None) };
        let value = match nested_value(row, column.wanted()) {
            Some(nested) => nested,
            None => {
                // Only the fields of a list can be chosen by their number.
                let width = if fields.is_list { fields.values.len() } else { 0 };
                let Some(at) = column.find(&fields.names, width) else { return Ok(None) };
                NameColumn::check_free(at, line, columns, options)?;
                fields.values[at]
            }
        };
        self.has_name_key = true;
        Ok(DisplayName::from_json(value))
    }

    /// Which fields of a row are the player and the score. `None` if the row lacks one of them. A
    /// row may use other fields than the first row did only if the names of both leave no doubt.
    fn columns_of(
        &mut self,
        line: u64,
        Fields { names, values, is_list }: &Fields<'_>,
        options: &Options,
    ) -> Result<Option<Columns>, RowError> {
        // A list has no names to go by, so it must be a pair: `["ada", 41]` or `[41, "ada"]`. The
        // first row sets the order for all. `player` is 0 or 1, and the score is the other field.
        if *is_list && options.player_column.is_none() && options.score_column.is_none() {
            let is_name = |at: usize| values[at].starts_with('"');
            let player = match &self.columns {
                _ if values.len() != 2 => None,
                Some(first) => Some(first.player.min(1)),
                None if is_name(1) && !is_number(&text_of(values[1])) && !is_name(0) => Some(1),
                None if is_name(0) => Some(0),
                None => None,
            };
            return Ok(player.map(|player| Columns::by_position(player, 1 - player)));
        }

        if let Some(first) = &self.columns
            && !names.is_empty()
            && first.names == *names
        {
            return Ok(Some(first.clone()));
        }

        // A *tie* is several fields that could equally be the player, or the score. The pass that
        // plans the import asks about a tie at its end, when it has counted the players of all
        // rows.
        let is_asked_later =
            !options.is_legacy && self.columns.as_ref().is_none_or(|it| it.is_tied == [true; 2]);
        let columns = match Columns::from_names(names, &self.chosen) {
            Ok(columns) => columns,
            Err(ColumnError::Ambiguous(tied)) if is_asked_later => *tied,
            Err(ColumnError::Ambiguous(tied)) => {
                return fatal_error(line, question_without_rows(&tied));
            }
            Err(ColumnError::NotFound) => return Ok(None),
        };
        let Some(first) = &mut self.columns else { return Ok(Some(columns)) };
        let agrees = first.agrees_with(&columns);
        // `agrees_with` may have found a tie, and added this row's field to the columns. Ask at
        // once if no planning pass will ask, as in the legacy reading, or if the columns grow too
        // many.
        if first.is_tied.contains(&true) && (options.is_legacy || first.names.len() > COLUMNS_MAX) {
            return fatal_error(line, question_without_rows(first));
        }
        if agrees { Ok(Some(columns)) } else { Ok(None) }
    }
}
