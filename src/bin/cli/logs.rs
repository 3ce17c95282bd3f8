//! `flurm logs`.

use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use flurm_base::terminal::escaped;
use flurm_host::admin::user::{Output, OutputQuery, UserRequest};
use flurm_host::admin::{CallError, Client, Endpoint};
use flurm_query::inspect::{ErrorKind, QueryError};
use flurm_rt_tokio::Tokio;

use super::operate::error::OperateError;
use super::operate::with_client;

/// How long a controller may take; above its own limits for accounting and a node.
const WAIT: Duration = Duration::from_secs(45);
/// The pause after a reply without data, which doubles up to the second value.
const PAUSE: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(1));
/// The failures in a row after which the command gives up: with `--follow`, after at least ten minutes.
const FAILURES_MAX: u32 = 2;
const FOLLOW_FAILURES_MAX: u32 = 600;

#[derive(Debug, Args)]
pub(super) struct Options {
    /// A job (12) or an array task (12_3).
    job: String,
    /// Wait for the job to start, and print its output until it ends.
    #[arg(short = 'f', long)]
    follow: bool,
    /// Print the file of sbatch's --error instead.
    #[arg(short = 'e', long)]
    stderr: bool,
}

impl Options {
    pub(super) fn run(self, conf: &Path) -> Result<ExitCode, OperateError> {
        with_client(conf, async |client| {
            let mut query = OutputQuery::default();
            (query.id, query.is_error) = (self.job.clone(), self.stderr);
            let mut reader = Reader { client, controller: None, follows: self.follow };
            let (mut pause, mut end, mut state) = (PAUSE.0, None, String::new());
            let mut warned = None;
            loop {
                let output = reader.read(&query).await?;
                if let Some(text) = output.warning.as_ref().filter(|_| warned != output.warning) {
                    eprintln!("flurm: warning: {}", escaped(text));
                    warned = Some(text.clone());
                }
                if let Some(note) = self.note(&output, &state) {
                    eprintln!("flurm: job {} {note}", escaped(&self.job));
                }
                let bytes = output.bytes();
                match io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush()) {
                    Err(error) if error.kind() == io::ErrorKind::BrokenPipe => break,
                    written => written?,
                }
                // Without `--follow`, a job that writes faster than this reads must not keep it running.
                let end = if self.follow {
                    output.size
                } else {
                    output.size.min(*end.get_or_insert(output.size))
                };
                if bytes.is_empty() || output.offset + bytes.len() as u64 >= end {
                    if output.is_finished || !self.follow {
                        break;
                    }
                    pause = if bytes.is_empty() { PAUSE.1.min(2 * pause) } else { PAUSE.0 };
                    tokio::time::sleep(pause).await;
                }
                (query.cursor, state) = (Some(output.cursor), output.state);
            }
            Ok(ExitCode::SUCCESS)
        })
    }

    /// Explains a pause or a break in the output. `before` is the state in the previous reply.
    fn note(&self, output: &Output, before: &str) -> Option<String> {
        let is_new = output.state != before;
        match output.path.as_deref() {
            Some(path) if output.is_reset => Some(format!("begins {} anew", escaped(path))),
            _ if is_new && output.state == "PENDING" && self.follow => {
                Some("is pending".to_owned())
            }
            None if before.is_empty() && (output.is_finished || !self.follow) => {
                Some(format!("is {}, and has no output", output.state))
            }
            _ => None,
        }
    }
}

struct Reader<'a> {
    client: &'a Client<Tokio>,
    /// The controller that has answered last.
    controller: Option<&'a Endpoint>,
    follows: bool,
}

impl Reader<'_> {
    /// Repeats the query while controllers or the node fail.
    async fn read(&mut self, query: &OutputQuery) -> Result<Output, OperateError> {
        let (request, mut failures) = (UserRequest::Output(query.clone()), 0);
        loop {
            let error = match self.call(&request).await {
                Ok(output) => return Ok(output),
                Err(error) => error,
            };
            let text = escaped(&error.message);
            failures += u32::from(error.kind != ErrorKind::Busy);
            let most = if self.follows { FOLLOW_FAILURES_MAX } else { FAILURES_MAX };
            if !matches!(error.kind, ErrorKind::Busy | ErrorKind::Unavailable) || failures >= most {
                return Err(OperateError::request(text));
            }
            if self.follows && failures == FAILURES_MAX && error.kind != ErrorKind::Busy {
                eprintln!("flurm: {text}; trying again");
            }
            tokio::time::sleep(PAUSE.1).await;
        }
    }

    async fn call(&mut self, request: &UserRequest) -> Result<Output, QueryError> {
        let unavailable = |text| QueryError::new(ErrorKind::Unavailable, text);
        let controller = match self.controller.take() {
            Some(controller) => controller,
            None => {
                self.client.find_ready().await.map_err(|error| unavailable(error.to_string()))?
            }
        };
        let reply = self.client.call_user(controller, request, WAIT).await;
        let reply: Result<Output, QueryError> = reply.map_err(|error| match error {
            CallError::Refused(text) => QueryError::new(ErrorKind::Denied, text),
            error => unavailable(format!("{}: {error}", controller.name)),
        })?;
        self.controller = reply.is_ok().then_some(controller);
        reply
    }
}
