//! Reads all segments, on two threads if there is much to read.
//!
//! Each segment is checked alone. How they fit together is checked afterwards.

use std::iter::Enumerate;
use std::panic::resume_unwind;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::vec::IntoIter;

use crate::disk::Disk;
use crate::error::OpenError;
use crate::scan::{Scan, SegmentFile};

/// A second thread is worth starting if the first segment has at least this many bytes.
const SECOND_THREAD_FROM: u64 = 1 << 20;

/// Reads these segments. `directory` is the id that their headers must have.
///
/// The threads read the files one after the other, in order, and only parse them in parallel. So
/// the operations on the disk do not depend on the scheduler.
///
/// # Errors
/// The first error of [`Scan::read`], in the order of the segments.
pub(crate) fn scan_all(
    disk: &dyn Disk,
    files: Vec<SegmentFile>,
    directory: u128,
) -> Result<Vec<Scan>, OpenError> {
    let unread =
        ScanQueue { disk, directory, files: Mutex::new(Ok(files.into_iter().enumerate())) };
    let mut buffer = Vec::new();
    // The first segment is read alone, because its length decides on a second thread.
    let mut scans = Vec::from_iter(unread.scan_next(&mut buffer));

    let is_long = |(_, scan): &(usize, Scan)| scan.bytes >= SECOND_THREAD_FROM;
    let wants_second_thread = scans.first().is_some_and(is_long) && !raft_env::is_simulated();
    thread::scope(|scope| {
        let scan_rest = || unread.scan_remaining(Vec::new());
        // If the second thread cannot start, the current thread reads everything.
        let spawned = if wants_second_thread {
            thread::Builder::new().spawn_scoped(scope, scan_rest).ok()
        } else {
            None
        };
        scans.append(&mut unread.scan_remaining(buffer));
        if let Some(second_thread) = spawned {
            scans.append(&mut second_thread.join().unwrap_or_else(|panic| resume_unwind(panic)));
        }
    });

    // If a read has failed, the queue holds its error in place of the files.
    let left = unread.files.into_inner().unwrap_or_else(PoisonError::into_inner)?;
    debug_assert_eq!(left.len(), 0, "the threads end when nothing is left");
    scans.sort_unstable_by_key(|&(number, _)| number);
    Ok(scans.into_iter().map(|(_, scan)| scan).collect())
}

/// State shared by the threads.
struct ScanQueue<'a> {
    disk: &'a dyn Disk,
    directory: u128,
    /// The remaining files, or the error that ended the reading.
    files: Mutex<Result<Enumerate<IntoIter<SegmentFile>>, OpenError>>,
}

impl ScanQueue<'_> {
    /// Reads the next segment, and returns it with its position in the list of files. `None` if no
    /// file is left, or if a read has failed.
    fn scan_next(&self, buffer: &mut Vec<u8>) -> Option<(usize, Scan)> {
        // `read_header` reads the whole file into `buffer`, under the lock. The body is parsed
        // after the lock is released.
        let (number, scan) = {
            let mut files = self.files.lock().unwrap_or_else(PoisonError::into_inner);
            let Ok(remaining) = &mut *files else { return None };
            let (number, file) = remaining.next()?;
            match Scan::read_header(buffer, self.disk, file, self.directory) {
                Ok(scan) => (number, scan),
                Err(error) => {
                    *files = Err(error);
                    return None;
                }
            }
        };
        Some((number, scan.parse_body(buffer)))
    }

    /// Reads segments until there are none left.
    fn scan_remaining(&self, mut buffer: Vec<u8>) -> Vec<(usize, Scan)> {
        std::iter::from_fn(|| self.scan_next(&mut buffer)).collect()
    }
}
