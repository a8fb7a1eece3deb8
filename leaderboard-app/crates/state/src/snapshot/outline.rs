//! The outline of a board: all but its rows, as in a snapshot of version 7, and their hash. It is in
//! the log, as the first part of a restore. From version 10 on, a sealed season may have its own ranking.
//! From version 11 on, the rules may have `named_seasons_kept`.

use raft_state_machine::Timestamp;

use super::read::Decoder;
use super::{HashingWriter, VERSION_7, VERSION_10, write_board};
use crate::board::{BoardState, SeasonKind, SeasonState};
use crate::encoding::codec::DecodeError;
use crate::ranking::names::NameStore;
use crate::ranking::standings::{RankingScope, Standings};
use crate::rules::{Rules, SeasonName};
use crate::types::BoardId;
use crate::version::Version;

/// Leaves room for all later changes.
const CHANGES_MAX: u64 = 1 << 62;

impl BoardState {
    pub(crate) fn encode_outline(&self, name: &BoardId) -> Vec<u8> {
        let (mut outline, mut bytes) = (self.clone(), Vec::new());
        // The effects belong to an entry that may be of another log.
        (outline.id, outline.effects) = (name.clone(), Default::default());
        for (ranking, _) in outline.rankings_mut() {
            let scope = RankingScope { board: name.clone(), season: None };
            let rules = Rules { ranking: ranking.ranking(), ..self.rules.clone() };
            *ranking = Standings::empty_with_change_count(scope, &rules, ranking.change_count());
        }
        let mut out = HashingWriter::new(&mut bytes);
        let written = write_board(&outline, &NameStore::default(), VERSION_7, &mut out);
        written.and_then(|()| out.finish()).expect("memory takes everything");
        bytes
    }

    /// A client has sent the bytes, so this also refuses a board that would become invalid later.
    pub(crate) fn decode_outline(mut bytes: &[u8], cluster: Version) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(&mut bytes, true);
        decoder.version = if cluster.switches_ranking() { VERSION_10 } else { VERSION_7 };
        let board = decoder.decode_board()?;
        decoder.source.verify_checksum()?;
        let is_valid =
            board.all_rankings().all(|it| !it.has_rows() && it.change_count() <= CHANGES_MAX)
                && board.rules.fit_version(cluster)
                && board.seasons().all(has_name_of_its_kind)
                && (board.id != BoardId::default() || board.rules.capacity.is_none());
        if is_valid { Ok(board) } else { Err(DecodeError::Damaged("no board has this outline")) }
    }
}

/// Otherwise a later season of another kind could get the same name.
fn has_name_of_its_kind(season: &SeasonState) -> bool {
    let SeasonKind::Calendar(window) = season.kind else {
        return SeasonName::new(&season.name).is_ok();
    };
    let shape =
        |name: &str| name.split('.').next().map(|it| it.replace(|c: char| c.is_ascii_digit(), "0"));
    shape(&season.name) == shape(&window.span_at(Timestamp(0)).label)
}
