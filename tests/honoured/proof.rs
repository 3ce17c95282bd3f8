//! Runs a test as it is, and then without each of its items, which must make it fail.

use std::process::{Command, Output};
use std::sync::atomic::{AtomicUsize, Ordering};

use flurm_tests::client::repository;

use crate::case::Target;
use crate::mapping::{Mapping, Test};

/// The tests mostly wait, so this exceeds the number of cores.
const THREADS: usize = 4;

/// Proves the items whose name or test matches a filter.
pub(crate) fn prove(mapping: &Mapping<'_>, filters: &[&str]) -> Vec<bool> {
    let results = in_parallel(&mapping.tests, |(test, items)| {
        let is_chosen = |item: &&String| crate::is_selected(&format!("{test} [{item}]"), filters);
        let items: Vec<&String> = items.iter().filter(is_chosen).collect();
        let is_sound = !items.is_empty() && passes(test);
        items.iter().map(|item| is_sound && fails_without(test, item)).collect::<Vec<bool>>()
    });
    results.concat()
}

/// Runs a test, and prints its output if it fails.
pub(crate) fn passes(test: &Test<'_>) -> bool {
    let output = run(test, None);
    if !output.status.success() {
        let text = [output.stderr, output.stdout].concat();
        println!("FAILED {test}\n{}", String::from_utf8_lossy(&text));
    }
    output.status.success()
}

fn fails_without(test: &Test<'_>, item: &str) -> bool {
    let fails = String::from_utf8_lossy(&run(test, Some(item)).stdout).contains(" 1 failed");
    match fails {
        true => println!("proved {item}"),
        false => println!("FAILED {test} does not fail when {item} is ignored"),
    }
    fails
}

fn run(test: &Test<'_>, ignored: Option<&str>) -> Output {
    let own = std::env::current_exe().expect("the path of this program").display().to_string();
    let mut words = match test {
        Test::Case(case) => vec![own, "case".to_owned(), case.name.clone()],
        Test::Rust(test) => test.command(),
    };
    if !matches!(test, Test::Case(case) if case.target == Target::Cores) {
        words.insert(0, repository().join("tests/honoured/isolate").display().to_string());
    }
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]).envs(ignored.map(|item| ("FLURM_IGNORE", item)));
    command.output().unwrap_or_else(|error| panic!("could not run {test}: {error}"))
}

/// Returns the results in any order.
pub(crate) fn in_parallel<T: Sync, R: Send>(all: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let index = AtomicUsize::new(0);
    let next = || all.get(index.fetch_add(1, Ordering::Relaxed));
    let worker = || std::iter::from_fn(next).map(&work).collect::<Vec<R>>();
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..THREADS).map(|_| scope.spawn(worker)).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("a worker")).collect()
    })
}
