//! The configuration of `srun --multi-prog`: which task runs what (srun(1), "MULTIPLE PROGRAM
//! CONFIGURATION").

/// Why a `--multi-prog` configuration gives a task no command.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The launch request has none.
    #[error("missing --multi-prog configuration")]
    Missing,
    /// The line with this number has no command.
    #[error("Invalid MPMD configuration line {0}")]
    Line(u32),
    /// This command cannot be split into words.
    #[error("Program arguments specification format invalid: {0}")]
    Arguments(String),
    /// No line names this task.
    #[error("Program for task rank {0} not specified.")]
    NoProgram(u32),
}

/// Returns the program and arguments of a task.
///
/// # Errors
/// The configuration is invalid or has no line for the task.
pub fn argv(config: &str, task: u32) -> Result<Vec<String>, Error> {
    // A trailing backslash continues the line.
    let joined = config.replace("\\\n", "");
    for (line, number) in joined.lines().zip(1..) {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let cut = line.find(char::is_whitespace);
        let cut = cut.ok_or(Error::Line(number))?;
        let (tasks, command) = line.split_at(cut);
        if let Some(offset) = offset_in(tasks, task) {
            let command = command.trim_start();
            let invalid = || Error::Arguments(command.to_owned());
            let words = words(command, task, offset).ok_or_else(invalid)?;
            if words.is_empty() {
                return Err(Error::Line(number));
            }
            return Ok(words);
        }
    }
    Err(Error::NoProgram(task))
}

/// Returns the task's offset in a rank list such as `0`, `1-3`, `5,7` or `*`.
fn offset_in(tasks: &str, task: u32) -> Option<u32> {
    let mut passed = 0_u32;
    for range in tasks.split(',') {
        if range == "*" {
            return Some(task);
        }
        let (low, high) = range.split_once('-').unwrap_or((range, range));
        let (Ok(low), Ok(high)) = (low.parse::<u32>(), high.parse::<u32>()) else { continue };
        if low <= task && task <= high {
            return Some(passed.saturating_add(task - low));
        }
        passed = passed.saturating_add(high.saturating_add(1).saturating_sub(low));
    }
    None
}

/// Splits at whitespace, honouring single quotes and backslash escapes. Expands `%t` (task ID) and
/// `%o` (offset). `None` if a quote is not closed.
fn words(command: &str, task: u32, offset: u32) -> Option<Vec<String>> {
    let mut all = Vec::new();
    let mut word: Option<String> = None;
    let mut rest = command.chars();
    while let Some(letter) = rest.next() {
        match letter {
            blank if blank.is_whitespace() => all.extend(word.take()),
            '\\' => word.get_or_insert_default().extend(rest.next()),
            '%' => match rest.next() {
                Some('t') => word.get_or_insert_default().push_str(&task.to_string()),
                Some('o') => word.get_or_insert_default().push_str(&offset.to_string()),
                Some(_) | None => {}
            },
            '\'' => {
                let word = word.get_or_insert_default();
                loop {
                    match rest.next()? {
                        '\'' => break,
                        inside => word.push(inside),
                    }
                }
            }
            plain => word.get_or_insert_default().push(plain),
        }
    }
    all.extend(word);
    Some(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CONFIG: &str = "# comment\n\n4-6 hostname\n1,7 echo task:%t\n0,2-3 echo 'off  set:'%o \\\n\
        more\n* sh -c 'exit 3'\n";

    #[test]
    fn extreme_ranks_do_not_overflow() {
        assert_eq!(argv("9-4294967295,9-4294967295,0-3 a\n", 3).unwrap(), ["a"]);
    }

    #[test]
    fn each_task_runs_its_line() {
        let run = |task| argv(CONFIG, task).unwrap().join("|");
        assert_eq!(run(5), "hostname");
        assert_eq!(run(7), "echo|task:7");
        assert_eq!(run(3), "echo|off  set:2|more");
        assert_eq!(run(9), "sh|-c|exit 3");
    }

    #[test]
    fn invalid_configurations_are_rejected() {
        assert!(argv("0 a\n", 1).unwrap_err().to_string().contains("task rank 1 not specified"));
        assert!(argv("0\n", 0).unwrap_err().to_string().contains("line 1"));
        assert!(argv("0 echo 'a\n", 0).is_err());
    }
}
