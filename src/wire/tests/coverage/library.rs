//! Renders the results of `real_library` (`library/verdicts.txt`) for the coverage page.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::OnceLock;

use flurm_wire::{Release, names};

const VERDICTS: &str = include_str!("../library/verdicts.txt");
const REASONS: &str = include_str!("../library/reasons.txt");

/// Row labels of the totals table, and the verdicts that each counts.
const KINDS: [(&str, &[&str]); 4] = [
    ("FLURM's encoding repacked unchanged", &["W", "WC"]),
    ("capture converted by the library and round-tripped by FLURM", &["C", "WC"]),
    ("either", &["W", "C", "WC"]),
    ("FLURM's encoding unpacked only", &["R"]),
];

type Verdicts = BTreeMap<(u16, Release), &'static str>;

fn verdicts() -> &'static Verdicts {
    static READ: OnceLock<Verdicts> = OnceLock::new();
    READ.get_or_init(read_verdicts)
}

fn read_verdicts() -> Verdicts {
    let mut verdicts = BTreeMap::new();
    for line in VERDICTS.lines().filter(|line| !line.starts_with('#')) {
        let (msg_type, words) = line.split_once(' ').unwrap();
        let words = Release::ALL.into_iter().zip(words.split(' '));
        let msg_type = msg_type.parse().unwrap();
        verdicts.extend(words.map(|(release, word)| ((msg_type, release), word)));
    }
    verdicts
}

/// Returns the table cell of a message without a capture.
pub(crate) fn cell(msg_type: u16, release: Release) -> &'static str {
    match verdicts().get(&(msg_type, release)).copied() {
        Some("W" | "C" | "WC") => "library",
        Some("R") => "read",
        _ => "declared",
    }
}

/// Appends the totals by verdict.
pub(crate) fn totals(text: &mut String) {
    text.push_str(
        "\n## Checked against Slurm's library\n\nDebian's `libslurmfull` of 22.05, 24.11 and 26.05 \
         reads and writes bodies of its own release, 24.11's also those of 23.02, 23.11 and 24.05, \
         26.05's those of 25.05 and 25.11, which have no packages. `real_library` gives it generated \
         bodies with a distinctive value in every field, and captured ones; a message counts where \
         the bytes are identical. In addition, every message round-trips in every release \
         (`round_trip`), its value count and widths match Slurm's unpack functions (`layouts`), and a \
         field shared with adjacent releases keeps its captured value \
         (`neighbours`).\n\n| messages | ",
    );
    text.push_str(&Release::ALL.map(Release::name).join(" | "));
    text.push_str(" |\n|---|---|---|---|---|---|---|---|---|\n");
    let verdicts = verdicts();
    for (what, words) in KINDS {
        let count = |release| {
            let of =
                |(key, word): &(&(u16, Release), &&str)| key.1 == release && words.contains(word);
            verdicts.iter().filter(of).count().to_string()
        };
        writeln!(text, "| {what} | {} |", Release::ALL.map(count).join(" | ")).unwrap();
    }
}

/// Appends the reasons why some messages are not repacked.
pub(crate) fn reasons(text: &mut String) {
    text.push_str(
        "\n## Not written by the library\n\n| numbers | releases | the library | why |\n\
         |---|---|---|---|\n",
    );
    for line in REASONS.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let words: Vec<_> = line.splitn(6, ' ').collect();
        let [first, last, oldest, newest, verdict, why] = words[..] else { panic!("{line}") };
        let name = |number: &str| names::name(number.parse().unwrap()).unwrap();
        let numbers = match first == last {
            true => format!("{first} {}", name(first)),
            false => format!("{first} {} to {last} {}", name(first), name(last)),
        };
        let releases = match oldest == newest {
            true => oldest.to_owned(),
            false => format!("{oldest}–{newest}"),
        };
        writeln!(text, "| {numbers} | {releases} | {verdict} | {why} |").unwrap();
    }
}
