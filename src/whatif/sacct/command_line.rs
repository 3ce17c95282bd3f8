//! The options in `SubmitLine`. Slurm stores its words without quotes.

/// Short options that a replay reads, with their long names.
const SHORT: [(char, &str); 11] = [
    ('C', "constraint"),
    ('G', "gpus"),
    ('J', "job-name"),
    ('L', "licenses"),
    ('a', "array"),
    ('c', "cpus-per-task"),
    ('d', "dependency"),
    ('n', "ntasks"),
    ('s', "oversubscribe"),
    ('w', "nodelist"),
    ('x', "exclude"),
];
/// Short options of sbatch, salloc and srun whose value is never the next word.
const SHORT_FLAGS: &str = "EHIKOQVXZhklsuv";
/// The same for long ones.
const LONG_FLAGS: &str = "bell consolidate-segments contiguous disable-status exact export-none \
    external-launcher get-user-env hold ignore-pbs immediate kill-command kill-on-bad-exit label \
    multi-prog nice no-bell no-kill no-requeue no-shell oom-kill-step overcommit overlap oversubscribe \
    parsable preserve-env propagate pty quiet quit-on-interrupt reboot requeue spread-job \
    spread-segments stepmgr test-only unbuffered use-min-nodes verbose wait x11";

/// The options of one job, or of one component of a hetjob, by their long names.
#[derive(Default)]
pub(super) struct CommandLine<'l>(Vec<(&'l str, &'l str)>);

impl<'l> CommandLine<'l> {
    /// Reads up to the script or command, whose arguments are not Slurm's.
    pub(super) fn parse(line: &'l str, component: usize) -> Self {
        let own = line.split(" : ").nth(component).unwrap_or_default();
        let mut words = own.split_whitespace().skip(usize::from(component == 0)).peekable();
        let (mut options, mut is_in_text) = (Vec::new(), false);
        while let Some(word) = words.next() {
            let (name, attached, is_flag) = match (word.strip_prefix("--"), word.strip_prefix('-'))
            {
                (Some(long), _) => {
                    let (name, value) =
                        long.split_once('=').map_or((long, None), |it| (it.0, Some(it.1)));
                    (
                        name,
                        value,
                        name.starts_with("exclus")
                            || LONG_FLAGS.split(' ').any(|flag| flag == name),
                    )
                }
                (None, Some(short)) if !is_in_text => {
                    let Some(letter) = short.chars().next() else { break };
                    let name = SHORT.iter().find(|it| it.0 == letter).map_or("", |it| it.1);
                    let value = Some(&short[letter.len_utf8()..]).filter(|it| !it.is_empty());
                    (
                        name,
                        value,
                        SHORT_FLAGS.contains(letter) || letter == 'W' && !line.contains("srun"),
                    )
                }
                // The end of a wrapped command is unknown, so only long options count after it.
                _ if is_in_text => continue,
                _ => break,
            };
            let value = attached.or_else(|| words.next_if(|_| !is_flag)).unwrap_or_default();
            // The script that follows a name of several words has a path or an extension.
            let is_name = matches!(name, "job-name" | "comment") && line.contains("sbatch");
            while words
                .next_if(|it| is_name && !it.starts_with('-') && !it.contains(['/', '.']))
                .is_some()
            {}
            is_in_text |= name == "wrap";
            if name == "wrap" && own.split_once("--wrap").is_some_and(|it| it.1.contains("srun")) {
                break;
            }
            options.push((name, value.trim_matches(['"', '\''])));
        }
        Self(options)
    }

    /// The last value of an option; empty for one without a value.
    pub(super) fn get(&self, name: &str) -> Option<&'l str> {
        // These two are often abbreviated.
        let least = match name {
            "dependency" => "dep",
            "exclusive" => "exclus",
            _ => name,
        };
        let is_own = |own: &str| own.starts_with(least) && name.starts_with(own);
        self.0.iter().rev().find(|(own, _)| is_own(own)).map(|(_, value)| *value)
    }
}
