//! A board with millions of players in memory, compared with rivals: `cargo run --release [players]
//! [passes]`. With the argument `shared`, it measures rankings that share their players.
//!
//! Each side runs in its own process, one after the other, in several passes. So no side gets
//! memory that another has used, and other programs on the machine disturb all sides alike.

mod keys;
mod ours;
mod rivals;
mod shared;
mod work;

use std::process::Command;

use work::{Figure, figures};

/// The same allocator as in the `leaderboard` program.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const SIDES: [&str; 3] = ["ours", "indexset", "BTreeMap"];

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let number = |at: usize, default| arguments.get(at).map_or(default, |text| number_of(text));
    match arguments.first().map(String::as_str) {
        Some("keys") => {
            keys::measure(number(1, 2_000_000));
            keys::capture(number(1, 2_000_000));
        }
        Some("shared") => shared::print_table(),
        Some("game") => shared::print_line(number(1, 0), number(2, 0)),
        Some("side") => measure(&arguments[1], number(2, 0)),
        _ => compare(number(0, 10_000_000), number(1, 3)),
    }
}

fn number_of(text: &str) -> u64 {
    text.parse().unwrap_or_else(|_| panic!("`{text}` is no number"))
}

fn measure(side: &str, players: u64) {
    let figures = match side {
        "ours" => figures::<ours::Ours>(players),
        "indexset" => figures::<rivals::Board<rivals::IndexSet>>(players),
        "BTreeMap" => figures::<rivals::Board<rivals::Std>>(players),
        _ => panic!("there is no side `{side}`"),
    };
    for Figure { name, value } in figures {
        println!("{name}\t{value}");
    }
}

fn compare(players: u64, passes: u64) {
    let program = std::env::current_exe().expect("this program has a path");
    let mut passes_of_sides: [Vec<Vec<Figure>>; SIDES.len()] = Default::default();
    for pass in 1..=passes {
        for (side, passes_of_side) in SIDES.iter().zip(&mut passes_of_sides) {
            eprintln!("pass {pass}: {side}");
            let output = Command::new(&program).args(["side", side, &players.to_string()]).output();
            let output = output.expect("this program can be run");
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            let text = String::from_utf8(output.stdout).expect("it writes text");
            passes_of_side.push(text.lines().map(Figure::read).collect());
        }
    }
    println!(
        "\n{players} players, medians of {passes} passes; in brackets in parts of ours in the same pass\n"
    );
    println!("| | {} |", SIDES.join(" | "));
    println!("|---|{}", "---|".repeat(SIDES.len()));
    for (at, Figure { name, .. }) in passes_of_sides[0][0].iter().enumerate() {
        let cells = passes_of_sides.iter().map(|passes| {
            let value = median(passes.iter().map(|figures| figures[at].value));
            let pairs = passes.iter().zip(&passes_of_sides[0]);
            let ratio = median(pairs.map(|(theirs, ours)| theirs[at].value / ours[at].value));
            if value.is_nan() { "–".to_owned() } else { format!("{value:.2} ({ratio:.2})") }
        });
        println!("| {name} | {} |", cells.collect::<Vec<_>>().join(" | "));
    }
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_unstable_by(f64::total_cmp);
    values[values.len() / 2]
}
