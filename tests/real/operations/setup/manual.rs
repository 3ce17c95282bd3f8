//! The commands of the manual's introductory pages, run by an unprivileged user.

use std::fs;

use flurm_tests::client::repository;

use super::Installation;

/// Runs the `sh` blocks of a page in one shell, which must succeed and print all of `expected`.
#[track_caller]
fn follow(site: &Installation, page: &str, expected: &[&str]) {
    let text = fs::read_to_string(repository().join("docs/guide").join(page)).unwrap();
    let script: String =
        text.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
    assert!(!script.is_empty(), "{page} has no commands");
    let path = format!("{}:/usr/bin:/bin", site.path("bin"));
    let output = site.alice("home/lab").with("PATH", &path).run("bash", &["-ec", &script]).ok();
    for part in expected {
        assert!(output.contains(part), "{page} did not print {part:?}:\n{output}");
    }
}

#[test]
fn the_tutorial_keeps_its_jobs_through_a_failover() {
    let expected =
        ["1: n2", "hello from job 2", "Job 4 (wrap) is pending", "both jobs succeeded", "MaxTime"];
    follow(&Installation::new(), "tutorial.md", &expected);
}

#[test]
fn the_examples_of_jobs_and_diagnosis_work() {
    let site = Installation::new();
    let (alice, dir) = (site.alice("home/lab"), site.0.join("home/lab"));
    site.flurm(&alice, &["dev", "up", "--dir=lab", "--cpus=2"]).ok();
    follow(&site, "faq.md", &[]);
    follow(&site, "troubleshooting.md", &["leader", "REASON"]);
    site.flurm(&alice, &["dev", "down", "--dir=lab"]).ok();

    let conf = fs::read_to_string(dir.join("slurm.conf")).unwrap();
    let conf = conf.replace(" CPUs=2", " CPUs=2 Gres=gpu:2") + "GresTypes=gpu\n";
    fs::write(dir.join("slurm.conf"), conf).unwrap();
    fs::write(dir.join("gres.conf"), "Name=gpu File=/dev/null\nName=gpu File=/dev/zero\n").unwrap();
    site.flurm(&alice, &["dev", "up", "--dir=lab"]).ok();
    let expected =
        ["task 1 of 2", "1,2,3,4", "BeginTime", "epoch 2", "task 1 has GPU 1", "rank 3 of 4"];
    follow(&site, "jobs.md", &expected);
}
