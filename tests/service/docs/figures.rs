//! Measured figures. Each one is only in `docs/benchmarks.md`, so that a new measurement cannot
//! leave an old one elsewhere. The README may repeat the headline.

use std::collections::BTreeSet;
use std::fs::read_to_string;
use std::path::{Path, PathBuf};

use regex::Regex;
use service_tests::Result;

use super::repo_root;

const MEASURED: &str = "docs/benchmarks.md";
const HEADLINE: &str = "README.md";

/// Fails if another page repeats a figure.
pub(crate) fn check_figures_not_repeated(pages: &[PathBuf]) -> Result<()> {
    let measured = extract_figures(&read_to_string(repo_root().join(MEASURED))?);
    let others =
        pages.iter().filter(|page| ![MEASURED, HEADLINE].map(Path::new).contains(&page.as_path()));
    let mut wrong = Vec::new();
    for page in others {
        let repeated = &extract_figures(&read_to_string(repo_root().join(page))?) & &measured;
        wrong.extend(
            repeated.iter().map(|it| format!("{}: {it} stands in {MEASURED}", page.display())),
        );
    }
    wrong.is_empty().ok_or_else(|| wrong.join("\n").into())
}

/// The numbers such as 14,270 in a text. Round numbers and powers of two are limits, not
/// measurements.
fn extract_figures(text: &str) -> BTreeSet<u64> {
    let number = Regex::new(r"\b\d{1,3}(,\d{3})+\b").expect("it is one");
    let numbers = number.find_iter(text).filter_map(|it| it.as_str().replace(',', "").parse().ok());
    let is_round = |number: &u64| number.to_string().trim_end_matches('0').len() <= 2;
    numbers.filter(|number: &u64| !is_round(number) && !number.is_power_of_two()).collect()
}
