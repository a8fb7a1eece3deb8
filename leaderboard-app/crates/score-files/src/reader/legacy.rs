//! The rows of a file as release 0.1.1 read them.

use std::io::{Read, Seek};

use super::Reader;
use crate::RowError;
use crate::options::{Inclusion, Options};
use crate::plan::ReadingPlan;
use crate::rows::Input;

impl<R: Read + Seek> Reader<R> {
    /// Reads each cell alone, as release 0.1.1 did, without the evidence of the rest of its column.
    ///
    /// The rows may be wrong, and are not for importing. That release derived its idempotency keys
    /// from them, so they serve to recognise those keys. The options that it lacked are ignored.
    /// `totals` says whether rows with a name such as `Total` are skipped.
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
