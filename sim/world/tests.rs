//! Tests of the network, disk, process and clock models, on our own engine.

use std::cell::RefCell;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use flurm_rt::{
    Addr, AsyncRuntime, Child, Clock, Container, Env, ExitStatus, File, Fs, Listener, Net,
    OpenMode, Output, Proc, Spawn,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::env::{ProcessRef, SimEnv};
use super::history::Effect;
use super::net::{Link, LinkFault, break_links, mend_links};
use super::process::{self, ProcKey};
use super::script::Plan;
use super::{MILLI, MachineId, SECOND, TaskFuture, World, wait, with};
use crate::engine::{Engine, EngineNet, SimRt};

type TestEnv = SimEnv;

/// Observations recorded by the simulated components.
type Log = Arc<Mutex<Vec<String>>>;

fn world(seed: u64, machines: u8) -> World {
    let mut world = World::new(seed, true);
    for index in 1..=machines {
        world.add_machine(&format!("m{index}"), IpAddr::from([10, 0, 0, index]), 4, 1000);
    }
    world
}

/// Runs `body` in a new world, and returns its observations and the trace digest.
fn simulate<F>(seed: u64, body: impl FnOnce(Log) -> F + 'static) -> (Vec<String>, String)
where
    F: Future<Output = ()> + 'static,
{
    let log = Log::default();
    let ours = Arc::clone(&log);
    let (world, result) = Engine::Own.run(world(seed, 3), move || Box::pin(body(ours)));
    result.unwrap();
    let log = log.lock().unwrap().clone();
    (log, world.trace.digest())
}

fn start<F>(machine: u32, name: &str, body: impl FnOnce(TestEnv) -> F) -> ProcKey
where
    F: Future<Output = ()> + Send + 'static,
{
    let machine = MachineId(machine);
    process::start_component(machine, name, (1001, 1001), |process| -> TaskFuture {
        Box::pin(body(TestEnv::new(ProcessRef { machine, process })))
    })
}

fn record(log: &Log, text: impl Into<String>) {
    log.lock().unwrap().push(text.into());
}

fn addr(machine: u8) -> Addr {
    Addr::Ip(SocketAddr::new(IpAddr::from([10, 0, 0, machine]), 7000))
}

/// An echo server that replies in upper case.
async fn echo(env: TestEnv) {
    let mut listener = env.net().listen(&Addr::Ip(([0, 0, 0, 0], 7000).into())).await.unwrap();
    loop {
        let (mut stream, _) = listener.accept().await.unwrap();
        drop(SimRt::spawn(async move {
            let mut buffer = [0; 64];
            while let Ok(count) = stream.read(&mut buffer).await {
                if count == 0
                    || stream.write_all(&buffer[..count].to_ascii_uppercase()).await.is_err()
                {
                    break;
                }
            }
        }));
    }
}

async fn ask(env: &TestEnv, to: u8, text: &str) -> io::Result<String> {
    let mut stream = env.net().connect(&addr(to)).await?;
    stream.write_all(text.as_bytes()).await?;
    let mut answer = vec![0; text.len()];
    stream.read_exact(&mut answer).await?;
    Ok(String::from_utf8(answer).unwrap())
}

fn outcome(result: io::Result<String>) -> String {
    result.unwrap_or_else(|error| format!("{:?}", error.kind()))
}

#[test]
fn bytes_come_back_and_nobody_listening_is_refused() {
    let (log, _) = simulate(1, |log| async move {
        start(0, "echo", echo);
        let theirs = Arc::clone(&log);
        start(1, "client", |env| async move {
            wait(MILLI).await;
            record(&theirs, outcome(ask(&env, 1, "hello").await));
            record(&theirs, outcome(ask(&env, 2, "hello").await));
        });
        wait(10 * SECOND).await;
    });
    assert_eq!(log, ["HELLO", "ConnectionRefused"]);
}

#[test]
fn a_cut_link_holds_bytes_back_until_it_heals() {
    let (log, _) = simulate(2, |log| async move {
        start(0, "echo", echo);
        let theirs = Arc::clone(&log);
        start(1, "client", |env| async move {
            wait(MILLI).await;
            let mut stream = env.net().connect(&addr(1)).await.unwrap();
            let cut = Link { cut: true, ..Link::default() };
            break_links(1, &LinkFault::between(&[MachineId(0)], &[MachineId(1)], cut).one_way());
            stream.write_all(b"abc").await.unwrap();
            let mut answer = [0; 3];
            let waited =
                SimRt::timeout(std::time::Duration::from_secs(60), stream.read_exact(&mut answer));
            record(&theirs, format!("in the cut: {}", waited.await.is_err()));
            mend_links(1);
            stream.read_exact(&mut answer).await.unwrap();
            record(&theirs, String::from_utf8_lossy(&answer));
        });
        wait(100 * SECOND).await;
    });
    assert_eq!(log, ["in the cut: true", "ABC"]);
}

#[test]
fn a_killed_process_closes_its_sockets_and_keeps_what_it_wrote() {
    let (log, _) = simulate(3, |log| async move {
        let writer = start(0, "writer", |env| async move {
            env.fs().create_folder(Path::new("/var"), 0o755).await.unwrap();
            let file = env.fs().open(Path::new("/var/f"), OpenMode::Create).await.unwrap();
            file.write_at(0, b"kept".to_vec()).await.unwrap();
            echo(env).await;
        });
        let theirs = Arc::clone(&log);
        start(1, "client", |env| async move {
            wait(MILLI).await;
            let mut stream = env.net().connect(&addr(1)).await.unwrap();
            let mut buffer = [0; 1];
            let end = stream.read(&mut buffer).await;
            record(&theirs, format!("{end:?} {}", TestEnvNet::hung_up(&stream)));
        });
        wait(SECOND).await;
        process::kill(writer);
        wait(SECOND).await;
        let bytes = with(|w| w.machine_mut(MachineId(0)).disk.peek(Path::new("/var/f")));
        record(&log, String::from_utf8(bytes.unwrap()).unwrap());
        start(0, "writer", echo);
        wait(SECOND).await;
    });
    assert_eq!(log, ["Ok(0) true", "kept"]);
}

type TestEnvNet = EngineNet;

#[test]
fn a_machine_without_power_is_silent_and_resets_old_connections_later() {
    let (log, _) = simulate(4, |log| async move {
        start(0, "echo", echo);
        let theirs = Arc::clone(&log);
        start(1, "client", |env| async move {
            wait(MILLI).await;
            let mut stream = env.net().connect(&addr(1)).await.unwrap();
            process::power_off(MachineId(0));
            stream.write_all(b"x").await.unwrap();
            let mut buffer = [0; 1];
            let silence =
                SimRt::timeout(std::time::Duration::from_secs(30), stream.read(&mut buffer));
            record(&theirs, format!("silence: {}", silence.await.is_err()));
            process::power_on(MachineId(0));
            stream.write_all(b"y").await.unwrap();
            let end = stream.read(&mut buffer).await;
            record(&theirs, format!("{:?}", end.map_err(|error| error.kind())));
        });
        wait(100 * SECOND).await;
    });
    assert_eq!(log, ["silence: true", "Err(ConnectionReset)"]);
}

fn job(plan: &Plan, container: &str) -> Spawn {
    let path = PathBuf::from("/spool/script");
    with(|w| w.machine_mut(MachineId(0)).disk.install(&path, plan.script().as_bytes()).unwrap());
    Spawn {
        handed: None,
        program: path,
        argv: vec!["script".into()],
        environment: vec!["SLURM_JOB_ID=7".into(), "SLURM_JOB_SLUID=s1".into()],
        own_pid_variable: None,
        work_dir: "/home/ada".into(),
        user: with(|w| w.users.get(1001).cloned()),
        umask: None,
        limits: Vec::new(),
        address_space_max: None,
        cpus: flurm_base::BitSet::new(),
        stdin: Output::Null,
        stdout: Output::File { path: "slurm-7.out".into(), append: false },
        stderr: Output::SameAsStdout,
        container: Some(container.to_owned()),
        terminal: None,
        channel_variable: None,
        stopped: false,
        detached: false,
        nursery: None,
    }
}

#[test]
fn a_job_runs_its_script_and_outlives_its_parent_but_not_the_power() {
    let (log, _) = simulate(5, |log| async move {
        let theirs = Arc::clone(&log);
        start(0, "parent", |env| async move {
            let container = env.proc().container("job7").await.unwrap();
            let plan = Plan { run: 2 * SECOND, exit: 3, output: 5, ..Plan::default() };
            let mut child = env.proc().spawn(job(&plan, "job7")).await.unwrap();
            let status = child.wait().await.unwrap();
            record(&theirs, format!("{status:?}"));
            let stubborn = Plan { run: 900 * SECOND, ignore_term: true, ..Plan::default() };
            let mut child = env.proc().spawn(job(&stubborn, "job7")).await.unwrap();
            record(&theirs, format!("term: {}", container.signal(15).await.unwrap()));
            wait(SECOND).await;
            record(&theirs, format!("left: {}", container.pids().await.unwrap().len()));
            container.kill().await.unwrap();
            record(&theirs, format!("{:?}", child.wait().await.unwrap()));
            env.proc().spawn(job(&stubborn, "job7")).await.unwrap();
        });
        wait(10 * SECOND).await;
        let alive = || with(|w| w.processes.alive().count());
        record(&log, format!("alive: {}", alive()));
        process::power_off(MachineId(0));
        record(&log, format!("alive: {}", alive()));
    });
    let [exited, killed] = [ExitStatus::exited(3), ExitStatus::signaled(9)];
    let expected = [
        format!("{exited:?}"),
        "term: true".into(),
        "left: 1".into(),
        format!("{killed:?}"),
        "alive: 1".into(),
        "alive: 0".into(),
    ];
    assert_eq!(log, expected);
}

#[test]
fn history_records_job_processes() {
    let effects = Rc::new(RefCell::new(Vec::new()));
    let (world, result) = Engine::Own.run(world(6, 1), || {
        Box::pin(async {
            start(0, "parent", |env| async move {
                env.proc().container("c").await.unwrap();
                let plan = Plan { key: Some("k1".into()), cpus: 2, ..Plan::default() };
                env.proc().spawn(job(&plan, "c")).await.unwrap().wait().await.unwrap();
            });
            wait(5 * SECOND).await;
        })
    });
    result.unwrap();
    effects.borrow_mut().extend(world.history.effects().iter().map(|(_, e)| e.clone()));
    let effects = effects.take();
    let [Effect::Started(started), Effect::Gone(gone, _)] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(started, gone);
    assert_eq!((started.job, started.attempt.as_deref()), (Some(7), Some("s1")));
    assert_eq!((started.key.as_deref(), started.cpus), (Some("k1"), 2));
}

#[test]
fn run_depends_only_on_the_seed() {
    let busy = |seed| {
        simulate(seed, |log| async move {
            start(0, "echo", echo);
            for name in ["a", "b", "c"] {
                let theirs = Arc::clone(&log);
                start(1, name, move |env| async move {
                    wait(MILLI).await;
                    for _ in 0..5 {
                        record(&theirs, outcome(ask(&env, 1, name).await));
                    }
                });
            }
            wait(10 * SECOND).await;
        })
    };
    assert_eq!(busy(9), busy(9));
    assert_ne!(busy(9).1, busy(10).1);
}

#[test]
fn a_fast_machine_wakes_early_and_its_wall_clock_is_wrong() {
    let (log, _) = simulate(11, |log| async move {
        with(|w| {
            let now = w.now();
            let clock = &mut w.machine_mut(MachineId(0)).clock;
            clock.set_drift(now, 50_000);
            assert_eq!(clock.jump(now, -5_000_000), -5_000_000);
        });
        start(0, "sleeper", |env| async move {
            let before = with(|w| w.now());
            SimRt::sleep(std::time::Duration::from_secs(105)).await;
            let passed = with(|w| w.now()) - before;
            let wrong = env.clock().wall().micros() - with(|w| w.true_wall()).micros();
            record(&log, format!("{} s, {} s", passed / SECOND, wrong / 1_000_000));
        });
        wait(200 * SECOND).await;
    });
    assert_eq!(log, ["100 s, 0 s"]);
}

#[test]
fn a_directory_lock_excludes_others_until_its_process_dies() {
    let (log, _) = simulate(1, |log| async move {
        let contender = || {
            let log = Arc::clone(&log);
            start(0, "contender", |env| async move {
                env.fs().create_folder(Path::new("/data"), 0o700).await.unwrap();
                let lock = env.fs().lock_folder(Path::new("/data")).await;
                record(&log, format!("{:?}", lock.as_ref().err().map(io::Error::kind)));
                wait(100 * SECOND).await;
            })
        };
        let first = contender();
        wait(SECOND).await;
        contender();
        wait(SECOND).await;
        process::kill(first);
        contender();
        wait(SECOND).await;
    });
    assert_eq!(log, ["None", "Some(WouldBlock)", "None"]);
}
