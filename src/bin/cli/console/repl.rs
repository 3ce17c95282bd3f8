//! The interactive prompt, with line editing, history and completion.

use std::cell::RefCell;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use flurm_base::terminal::escaped;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::Highlighter;
use rustyline::hint::Hinter;
use rustyline::history::DefaultHistory;
use rustyline::validate::Validator;
use rustyline::{CompletionType, Config, Context, Editor, Helper};

use super::complete::complete;
use super::error::ConsoleError;
use super::session::{Session, Stop};

/// Lines kept in the history file.
const HISTORY_MAX: usize = 1_000;

struct Completion<'a>(&'a RefCell<Session>);

impl Completer for Completion<'_> {
    type Candidate = String;

    fn complete(
        &self,
        line: &str,
        cursor: usize,
        _: &Context<'_>,
    ) -> rustyline::Result<(usize, Vec<String>)> {
        Ok(complete(&line[..cursor], &mut |query| self.0.borrow_mut().look_up(query)))
    }
}

impl Hinter for Completion<'_> {
    type Hint = String;
}

impl Highlighter for Completion<'_> {}

impl Validator for Completion<'_> {}

impl Helper for Completion<'_> {}

/// Returns the history file, and creates its directory. rustyline gives the file mode 0600.
fn history_file() -> Result<PathBuf, ConsoleError> {
    let absolute =
        |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let state = absolute("XDG_STATE_HOME").or_else(|| Some(absolute("HOME")?.join(".local/state")));
    let directory = state.ok_or(ConsoleError::NoHome)?.join("flurm");
    let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
    created
        .map_err(|source| ConsoleError::History { directory: directory.to_path_buf(), source })?;
    Ok(directory.join("console_history"))
}

fn warn_of_history(cause: &str) {
    eprintln!("warning: the command history is not saved: {}", escaped(cause));
}

/// Reads and executes commands until the user leaves.
pub(super) fn run(session: Session) -> Result<(), ReadlineError> {
    let session = RefCell::new(session);
    let config = Config::builder().completion_type(CompletionType::List).history_ignore_space(true);
    let config = config.max_history_size(HISTORY_MAX)?.build();
    let mut editor: Editor<Completion<'_>, DefaultHistory> = Editor::with_config(config)?;
    editor.set_helper(Some(Completion(&session)));
    let mut history = history_file().inspect_err(|cause| warn_of_history(&cause.to_string())).ok();
    if let Some(path) = history.as_ref().filter(|path| path.exists())
        && let Err(error) = editor.load_history(path)
    {
        warn_of_history(&format!("{}: {error}", path.display()));
        history = None;
    }
    loop {
        let prompt = session.borrow().prompt();
        let input = match editor.readline(&prompt) {
            Ok(input) => input,
            Err(ReadlineError::Interrupted) => continue,
            Err(ReadlineError::Eof) => return Ok(()),
            Err(error) => return Err(error),
        };
        if editor.add_history_entry(input.as_str())?
            && let Some(path) = &history
            && let Err(error) = editor.append_history(path)
        {
            warn_of_history(&format!("{}: {error}", path.display()));
            history = None;
        }
        // Pasted text can hold several lines.
        match input.lines().try_for_each(|line| session.borrow_mut().execute(line)) {
            Ok(()) => {}
            Err(Stop::Quit) => return Ok(()),
            Err(Stop::Interrupted) => eprintln!(),
            Err(Stop::Failed(text)) => eprintln!("error: {}", escaped(&text)),
        }
    }
}
