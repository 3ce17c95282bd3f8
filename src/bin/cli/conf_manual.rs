//! flurm.conf(5), from the descriptions in the configuration reference and the table of keys.

use flurm_conf::key::{Key, Kind};
use flurm_conf::table;

use crate::daemon::startup;

const REFERENCE: &str = include_str!("../../../docs/reference/configuration.md");
const HEADING: &str = "flurm.conf\n";

/// Returns the page in roff.
pub(super) fn page() -> String {
    let section = REFERENCE.split("\n## ").find_map(|section| section.strip_prefix(HEADING));
    let (rows, prose): (Vec<&str>, Vec<&str>) =
        section.unwrap_or_default().lines().partition(|line| line.starts_with('|'));
    let mut page = format!(
        ".TH FLURM.CONF 5 \"\" \"{}\" \"FLURM Manual\"\n.SH NAME\n\
         flurm.conf \\- settings of FLURM that slurm.conf has no key for\n\
         .SH DESCRIPTION\n{}\n.SH KEYS\n",
        startup::VERSION,
        roff(prose.join(" ").trim()),
    );
    for row in rows.iter().filter(|row| row.starts_with("| `")) {
        let Some((names, meaning)) = row.trim_matches(['|', ' ']).split_once(" | ") else {
            continue;
        };
        page += &format!(".TP\n{}\n{}\n", roff(names), roff(meaning));
        let described = |key: &&Key| names.contains(&format!("`{}`", key.name));
        for key in table::FLURM.iter().filter(described) {
            page += &format!(".br\n{}\n", roff(&usage(key)));
        }
    }
    page + ".SH FILES\n/etc/slurm/flurm.conf, or the directory of \\fBSLURM_CONF\\fR\n.br\n\
            /usr/share/doc/flurm/docs, the manual that the descriptions refer to\n\
            .SH SEE ALSO\n\\fBflurm\\-conf\\-check\\fR(1), \\fBslurm.conf\\fR(5), \
            \\fBflurmctld\\fR(8), \\fBflurmd\\fR(8)\n"
}

/// The form of a key's line, and its default.
fn usage(key: &Key) -> String {
    let values = match key.kind {
        Kind::Flag => "yes|no".to_owned(),
        Kind::Number(_) => "NUMBER".to_owned(),
        Kind::Span => "DURATION, such as 500us, 100ms or 8s".to_owned(),
        Kind::OneOf(words) => words.iter().map(|(word, _)| *word).collect::<Vec<_>>().join("|"),
        _ => "TEXT".to_owned(),
    };
    match key.default {
        "" => format!("`{}`={values}", key.name),
        default => format!("`{}`={values} (default: {default})", key.name),
    }
}

/// Converts a line of Markdown: code becomes bold, and a link its text.
fn roff(markdown: &str) -> String {
    let mut parts = markdown.split("](");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if let Some(bracket) = plain.rfind('[') {
            plain.remove(bracket);
        }
        plain += part.split_once(')').map_or(part, |(_, rest)| rest);
    }
    let escaped = plain.replace('\\', "\\e").replace('-', "\\-").replace('…', "...");
    let fonts = ["\\fR", "\\fB"].into_iter().cycle();
    fonts.zip(escaped.split('`')).flat_map(|(font, text)| [font, text]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_is_described_without_markdown() {
        let page = page();
        for key in table::FLURM {
            let line = format!("\\fB{}", key.name);
            assert!(
                page.split(".TP\n")
                    .skip(1)
                    .any(|entry| { entry.lines().next().unwrap().contains(&line) }),
                "{}",
                key.name
            );
        }
        assert!(
            page.contains("\\fBHoldTime\\fR=DURATION, such as 500us, 100ms or 8s (default: 8s)")
        );
        assert!(page.contains("adds a voter.") && !page.contains(['`', '[']) && page.is_ascii());
    }
}
