//! The `help` command.

use flurm_query::inspect;

use super::command::{COMMANDS, misuse};
use super::error::SyntaxError;

const FILTERS: &str = "\
A filter is FIELD OPERATOR VALUE without spaces, and all filters must hold:
  jobs state=pending,running user=alice cpus>4 name~test wait>2h sort -priority limit 10

  =  !=          is, or is not, one of a comma-separated list; quote a value with spaces
  ~  !~          contains, or does not contain, the text
  <  <=  >  >=   compares numbers, sizes (4G), durations (90m, 1-0) and times (now-2h)
";

/// Describes all commands, one command or the filters.
pub(super) fn help(topic: Option<&str>) -> Result<String, SyntaxError> {
    let filters = || {
        let lists = [
            ("Job fields", inspect::job_fields()),
            ("Job states", inspect::job_states()),
            ("Node fields", inspect::node_fields()),
            ("Node states", inspect::node_states()),
        ];
        let lists = lists.map(|(title, words)| format!("\n{title}: {}", words.join(" ")));
        format!("{FILTERS}{}\n", lists.concat())
    };
    match topic {
        None => {
            let line = |(name, _, purpose): &(&str, &str, &str)| format!("  {name:12}{purpose}\n");
            let lines: String = COMMANDS.iter().map(line).collect();
            Ok(format!("{lines}\n`help COMMAND` shows the arguments. Tab completes words.\n"))
        }
        Some("filters") => Ok(filters()),
        Some(topic) => {
            let known = COMMANDS.iter().find(|(name, ..)| *name == topic);
            let (_, arguments, purpose) = known.ok_or_else(|| misuse(topic))?;
            let more = arguments.contains("FILTER").then(|| format!("\n{}", filters()));
            Ok(format!("{}\n{purpose}.\n{}", misuse(topic), more.unwrap_or_default()))
        }
    }
}
