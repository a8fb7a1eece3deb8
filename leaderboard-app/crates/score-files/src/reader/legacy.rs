//! The rows of a file as release 0.1.1 read them.

use std::io::{Read, Seek};

use super::Reader;
use crate::RowError;
use crate::options::{Inclusion, Options};
use crate::plan::ReadingPlan;
use crate::rows::Input;

impl<R: Read + Seek> Reader<R> {
    /// Reads each cell alone, without the evidence of its column. Such rows may be wrong: they serve
    /// to recognise the idempotency keys that release 0.1.1 derives from them. That release knew only
    /// some of the options. `totals` is for rows with a name such as `Total`.
    pub fn without_inference(
        from: R,
        options: Options,
        totals: Inclusion,
    ) -> Result<Self, RowError> {
        let options = Options {
            name_column: None,
            expects_times: false,
            round: false,
            times: None,
            gaps: None,
            totals: Some(totals),
            hidden: None,
            header_lines: None,
            is_legacy: true,
            ..options
        };
        Self::with_plan(Input::Text(from), ReadingPlan { options, ..ReadingPlan::default() })
    }
}
