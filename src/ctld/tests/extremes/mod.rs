//! Sends a sequence of well-formed requests with extreme values to a controller without I/O.
//!
//! A byte string determines the configuration and the requests. Each request is encoded, decoded,
//! decided, applied and answered; between them the scheduler runs, nodes report and time passes.
//! [`run`] panics if any of that panics, exceeds its budget of work or breaks an invariant.

mod draw;
mod leader;
mod listings;
mod requests;
#[cfg(test)]
pub(crate) mod rpcs;
mod sites;

use flurm_base::Span;
use flurm_wire::{Message, Release};

use self::draw::Draw;
use self::leader::{Leader, ROOT, USER};

/// Maximum actions per input.
const ACTIONS_MAX: usize = 64;

/// How requests reach the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Through admission.
    Admitted,
    /// Without limits or a feasibility check, as an earlier release may have stored them.
    Unchecked,
    /// Through admission, with changes of the configuration, and cached listings after each.
    Listed,
}

/// Counts of successful requests, and the highest cost of one operation.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) submitted: u64,
    pub(crate) started: u64,
    pub(crate) steps: u64,
    pub(crate) updates: u64,
    pub(crate) reservations: u64,
    pub(crate) work_max: u64,
    pub(crate) allocations_max: u64,
    pub(crate) bytes_max: u64,
}

/// Runs the sequence that `bytes` describe.
pub(crate) fn run(mode: Mode, bytes: &[u8], totals: &mut Totals) {
    let draw = &mut Draw::new(bytes);
    let mut leader = Leader::new(draw.byte(), mode, totals);
    let mut lister = listings::Lister::default();
    for _ in 0..ACTIONS_MAX {
        if draw.is_spent() {
            break;
        }
        leader.release = draw.pick(&Release::ALL);
        leader.caller = if draw.one_in(4) { ROOT } else { USER };
        act(&mut leader, draw);
        if draw.one_in(2) {
            leader.run_duties();
        }
        if mode == Mode::Listed {
            lister.check(&mut leader, draw);
        }
    }
    leader.restart();
    leader.run_duties();
    for release in [Release::OLDEST, Release::NEWEST] {
        (leader.release, leader.caller) = (release, ROOT);
        requests::listings().iter().for_each(|listing| leader.request(listing));
    }
}

fn act(leader: &mut Leader<'_>, draw: &mut Draw<'_>) {
    let any = leader.jobs(|_| true);
    let running = leader.jobs(|job| job.base == flurm_model::JobBase::Running);
    let message = match draw.byte() % 32 {
        0..=6 => Message::RequestSubmitBatchJob(requests::batch_job(draw, &any).into()),
        7..=8 => Message::RequestResourceAllocation(requests::job(draw, &any).into()),
        9 => Message::RequestJobWillRun(requests::job(draw, &any).into()),
        10 => requests::hetjob(draw, &any),
        11 => requests::crontab(draw, &any, leader.caller),
        12..=15 => requests::update(draw, &any),
        16..=19 => {
            leader.caller = USER;
            requests::step(draw, &running)
        }
        20..=21 => requests::control(draw, &any),
        22..=23 => {
            leader.caller = ROOT;
            requests::reservation(draw)
        }
        24..=26 => requests::query(draw, &any),
        27 => return leader.pass_time(Span::secs(draw.pick(&[1, 61, 3_601, 400 * 86_400]))),
        28..=29 => return leader.finish(draw.job(&running), draw.u32()),
        30 if draw.one_in(4) => return pipeline(leader, draw),
        30 => return leader.restart(),
        _ => requests::trigger(draw, &any),
    };
    leader.request(&message);
}

/// Submits stages of jobs that each depend on the whole stage before, then updates one more job to
/// depend on the last stage.
fn pipeline(leader: &mut Leader<'_>, draw: &mut Draw<'_>) {
    let (stages, width) = (draw.pick(&[2, 11]), draw.pick(&[1, 5]));
    let submit = |leader: &mut Leader<'_>, after: &str| {
        let id = leader.job_id_next();
        leader.request(&requests::held_job(after));
        id
    };
    let mut after = String::new();
    for _ in 0..stages {
        let stage: String = (0..width).map(|_| format!(":{}", submit(leader, &after))).collect();
        after = format!("afterok{stage}");
    }
    let last = submit(leader, "");
    leader.request(&requests::set_dependency(last, &after));
}
