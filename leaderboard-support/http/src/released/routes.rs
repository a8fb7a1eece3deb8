//! A question about routes that only other programs ask.

use http::Method;

use crate::routes::{
    FIND_PLAYERS, FIND_ROWS, GET_PROFILE, HIDE_PLAYER, HIDE_SCORES, LIST_HIDDEN, Path,
    REMOVE_DISPLAY_NAME, RESTORE_BOARD, REVIEW, Route, SET_DISPLAY_NAME, UNHIDE_PLAYER,
    UNHIDE_SCORES,
};

static NEW: &[&Route] = &[
    &RESTORE_BOARD,
    &FIND_ROWS,
    &FIND_PLAYERS,
    &GET_PROFILE,
    &SET_DISPLAY_NAME,
    &REMOVE_DISPLAY_NAME,
    &LIST_HIDDEN,
    &HIDE_PLAYER,
    &UNHIDE_PLAYER,
    &HIDE_SCORES,
    &UNHIDE_SCORES,
    &REVIEW,
];

impl Path {
    /// Whether nodes of release 0.1.1 lack this route.
    pub fn is_new(&self, method: &Method) -> bool {
        self.is_among(method, NEW)
    }
}
