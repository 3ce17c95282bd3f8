//! The measurements on one cluster, in their order.

use std::time::Duration;

use flurm_tests::Release;
use flurm_tests::client::identity;

use crate::command::{run, succeed};
use crate::load::{self, Load};
use crate::options::{System, Variant};
use crate::results::{Cell, Results};
use crate::site::{Cpu, Site};

const CLIENTS: u32 = 16;
/// The most submissions of one load generator, each of which has a time limit.
const BATCH_MAX: u32 = 12_500;
const ENVIRONMENT_BYTES: u32 = 5 << 10;
const PINGS_MAX: u32 = 8_000;
/// The owner of [`FEW_JOBS`], whom the query by user names.
const SMALL_USER: &str = "uucp";
const FEW_JOBS: u32 = 10;
const QUERIES: u32 = 50;
const IDLE: Duration = Duration::from_secs(2);
const READERS: usize = 6;
const LISTINGS_PER_READER: usize = 2;

/// The measurements of one system in one variant.
pub(crate) struct Run<'a> {
    pub(crate) site: &'a Site,
    pub(crate) system: System,
    pub(crate) variant: Variant,
    /// The client releases, which take turns.
    pub(crate) releases: &'a [Release],
    pub(crate) jobs: u32,
    pub(crate) results: &'a mut Results,
    pub(crate) failed_submissions: f64,
}

impl Run<'_> {
    /// Takes all measurements. Fails if FLURM held an election or refused a submission.
    pub(crate) fn measure(mut self, with_floor: bool) -> Result<(), String> {
        let elections_before = self.site.elections();
        let outcome = self.run_phases(with_floor);
        let (elections, failed) =
            (self.site.elections() - elections_before, self.failed_submissions);
        self.record_for_all("failed submissions", failed);
        if self.system == System::Slurm {
            return outcome;
        }
        self.record_for_all("elections", elections as f64);
        outcome?;
        if elections > 0 || failed > 0.0 {
            return Err(format!("{elections} elections and {failed} failed submissions"));
        }
        Ok(())
    }

    fn run_phases(&mut self, with_floor: bool) -> Result<(), String> {
        if with_floor {
            self.releases.iter().try_for_each(|release| self.ping(*release))?;
        }
        let small_user = self.site.user(self.releases[0]).user(SMALL_USER);
        self.failed_submissions += load::send(&small_user, "submit", [1, FEW_JOBS, 0])?.failed;
        self.fill_queue()?;
        if self.variant.has_accounting() {
            self.record_for_all("accounting records queued", self.site.accounting_backlog()?);
        }
        let ((), cpu) = self.site.cost(|| {
            std::thread::sleep(IDLE);
            Ok(())
        })?;
        self.record_for_all("idle: CPU, %", cpu.busiest() / IDLE.as_secs_f64() * 100.0);
        self.record_for_all("resident memory, MiB", self.site.memory_mib("VmRSS:")?);
        for &release in self.releases {
            self.query(release, "job", 1)?;
            self.query(release, "user", identity(SMALL_USER).0)?;
            self.list(release, "first")?;
            self.list(release, "repeated")?;
            self.submit_beside_listings(release)?;
            self.record(
                release,
                "peak memory after listings, MiB",
                self.site.memory_mib("VmHWM:")?,
            );
        }
        Ok(())
    }

    fn record(&mut self, release: Release, row: &str, value: f64) {
        self.results.add(Cell { variant: self.variant, system: self.system, release }, row, value);
    }

    fn record_for_all(&mut self, row: &str, value: f64) {
        self.releases.iter().for_each(|release| self.record(*release, row, value));
    }

    /// Submits `calls` jobs of the variant from `clients` processes.
    fn submit(&self, release: Release, clients: u32, calls: u32) -> Result<Load, String> {
        let (client, request, argument) = match self.variant {
            // Each process becomes one of the users.
            Variant::Workflow => (self.site.cluster.client().release(release), "workflow", 0),
            Variant::Environment => (self.site.user(release), "submit", ENVIRONMENT_BYTES),
            Variant::Plain | Variant::Accounting => (self.site.user(release), "submit", 0),
        };
        load::send(&client, request, [clients, calls, argument])
    }

    /// The floor: a request that needs a connection and two credentials, but no state.
    fn ping(&mut self, release: Release) -> Result<(), String> {
        let (client, pings) = (self.site.user(release), self.jobs.min(PINGS_MAX));
        let (load, cpu) = self.site.cost(|| load::send(&client, "ping", [CLIENTS, pings, 0]))?;
        all_succeeded(&load, "ping")?;
        let each_ms = |seconds: f64| seconds * 1e3 / load.calls;
        self.record(release, "pings/s", load.calls / load.elapsed_s);
        self.record(release, "ping: controller CPU, ms", each_ms(cpu.all_controllers()));
        self.record(release, "ping: client CPU, ms", each_ms(load.client_cpu_s));
        self.record(release, "ping: munged CPU, ms", each_ms(cpu.munged));
        Ok(())
    }

    /// Submits the queue. Two releases take turns in the order A B B A, so that both meet a queue of
    /// the same mean length as one release alone.
    fn fill_queue(&mut self) -> Result<(), String> {
        let batches = self.jobs.div_ceil(BATCH_MAX).next_multiple_of(4);
        let mut sums = vec![(Load::default(), Cpu::default()); self.releases.len()];
        for batch in 0..batches {
            let turn = batch.div_ceil(2) as usize % self.releases.len();
            let (release, calls) = (self.releases[turn], (self.jobs + batch) / batches);
            let (load, cpu) = self.site.cost(|| self.submit(release, CLIENTS, calls))?;
            let rate = (load.calls - load.failed) / load.elapsed_s;
            if batch == 0 {
                self.record(release, "submissions/s, first batch", rate);
            } else if batch == batches - 1 {
                self.record(release, "submissions/s, last batch", rate);
            }
            self.failed_submissions += load.failed;
            let (total, total_cpu) = &mut sums[turn];
            total.calls += load.calls - load.failed;
            total.elapsed_s += load.elapsed_s;
            total.client_cpu_s += load.client_cpu_s;
            total_cpu.add(&cpu, 1.0);
        }
        for (&release, (load, cpu)) in self.releases.iter().zip(sums) {
            self.record(release, "submissions/s", load.calls / load.elapsed_s);
            let mut record = |whose: &str, seconds: f64| {
                let row = format!("submission: CPU of {whose}, ms");
                self.record(release, &row, seconds * 1e3 / load.calls);
            };
            record("the busiest controller", cpu.busiest());
            record("all controllers and storage", cpu.all_controllers() + cpu.storage);
            record("client and munged", load.client_cpu_s + cpu.munged);
        }
        Ok(())
    }

    /// The request of `squeue --job` or `squeue --user`.
    fn query(&mut self, release: Release, request: &str, id: u32) -> Result<(), String> {
        let client = self.site.user(release);
        let (load, cpu) = self.site.cost(|| load::send(&client, request, [1, QUERIES, id]))?;
        all_succeeded(&load, request)?;
        let each_ms = |seconds: f64| seconds * 1e3 / load.calls;
        self.record(release, &format!("one {request}: controller CPU, ms"), each_ms(cpu.busiest()));
        self.record(release, &format!("one {request}: elapsed, ms"), each_ms(load.elapsed_s));
        Ok(())
    }

    fn list(&mut self, release: Release, which: &str) -> Result<(), String> {
        let client = self.site.user(release);
        let (ran, cpu) = self.site.cost(|| succeed(&client, "squeue", &["--noheader"]))?;
        let listed = ran.out.lines().count() as f64;
        if listed + self.failed_submissions < f64::from(self.jobs) {
            return Err(format!("squeue lists {listed} of {} jobs", self.jobs));
        }
        self.record(release, &format!("{which} squeue: controller CPU, ms"), cpu.busiest() * 1e3);
        self.record(release, &format!("{which} squeue: elapsed, s"), ran.took.as_secs_f64());
        Ok(())
    }

    /// One client submits for as long as the readers list the queue.
    fn submit_beside_listings(&mut self, release: Release) -> Result<(), String> {
        let (client, stop) = (self.site.user(release), self.site.cluster.work().join("stop"));
        let read = || -> Result<usize, String> {
            let listing = || run(&client, "sh", &["-c", "exec squeue --noheader > /dev/null"]);
            (0..LISTINGS_PER_READER).map(|_| Ok(usize::from(listing()?.status != 0))).sum()
        };
        let (load, failed_listings) = std::thread::scope(|scope| {
            let submitter = scope.spawn(|| self.submit(release, 1, 0));
            let readers = [(); READERS].map(|()| scope.spawn(read));
            let failed = readers.map(|reader| reader.join().expect("a reader returns"));
            std::fs::write(&stop, "").expect("create the stop file");
            (submitter.join().expect("the submitter returns"), failed)
        });
        std::fs::remove_file(&stop).expect("remove the stop file");
        let (load, failed_listings) =
            (load?, failed_listings.into_iter().sum::<Result<usize, String>>()?);
        self.failed_submissions += load.failed;
        self.record(release, "beside six squeue: slowest submission, ms", load.longest_s * 1e3);
        self.record(release, "beside six squeue: failed listings", failed_listings as f64);
        Ok(())
    }
}

fn all_succeeded(load: &Load, request: &str) -> Result<(), String> {
    if load.failed > 0.0 {
        return Err(format!("{} of {} requests `{request}` failed", load.failed, load.calls));
    }
    Ok(())
}
