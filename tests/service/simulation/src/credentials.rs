//! The files of API keys and of secrets for tokens that a protected cluster reads.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use ring::digest::{SHA256, digest};

use crate::clients::{ADMIN_KEY, MODERATOR_KEY, READER_KEY, SUBMITTER_KEY, TOKEN_SECRET};

/// A key with the scope `read` that a drill revokes.
pub(crate) const VISITOR_KEY: &str = "lbk_visitor";

pub(crate) const BACKUP_KEY: &str = "lbk_backup";

/// The options of nodes and balancers for these files.
pub(crate) const OPTIONS: &str =
    "--api-keys $FILES/keys --insecure-clients --token-keys $FILES/token-keys";

/// `visitors` are further keys with the scope `read`.
pub(crate) fn write_files(folder: &Path, visitors: &[&str]) {
    let keys = [
        (ADMIN_KEY, "admin"),
        (MODERATOR_KEY, "moderate"),
        (SUBMITTER_KEY, "submit"),
        (READER_KEY, "read"),
        (BACKUP_KEY, "backup"),
    ];
    let mut lines = String::new();
    for (key, scope) in keys.into_iter().chain(visitors.iter().map(|key| (*key, "read"))) {
        let hash = digest(&SHA256, key.as_bytes());
        let _ = write!(lines, "{key} {scope} sha256:");
        for byte in hash.as_ref() {
            let _ = write!(lines, "{byte:02x}");
        }
        lines.push('\n');
    }
    let write = |name, text| fs::write(folder.join(name), text).expect("the folder takes files");
    write("keys", lines);
    write("token-keys", format!("first HS256 {TOKEN_SECRET}\n"));
}
