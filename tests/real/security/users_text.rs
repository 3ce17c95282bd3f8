//! Users' text in the arguments and environment of programs that root or SlurmUser runs.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, skip};

use crate::execution::programs::prepared;
use crate::{alice, first_text};

/// The rule is that of `mail_user_valid` in Slurm 26.05.7.
#[test]
fn a_mail_user_that_is_no_list_of_addresses_is_refused() {
    if against_slurm() {
        return skip("Slurm accepts it before 26.05.7");
    }
    let cluster = Cluster::start(&ClusterSpec::small());
    let alice = alice(&cluster);
    let id = alice.sbatch(&["-H", "--mail-type=END", "--mail-user=a-b+c@d.e,f"], "true");
    for recipient in ["-v", "a,-v", "|true", "a@b,|true", "/tmp/file", "+folder", "a b", "a*"] {
        let (option, field) = (format!("--mail-user={recipient}"), format!("MailUser={recipient}"));
        let printed = alice.try_sbatch(&[&option], "true").refused();
        assert!(printed.contains("--mail-user takes addresses"), "{printed}");
        alice.try_sbatch(&["-n1", ":", &option], "true").refused();
        alice.run("srun", &[&option, "true"]).refused();
        alice.run("scontrol", &["update", &format!("JobId={id}"), &field]).refused();
    }
    assert_eq!(alice.job(id).get("MailUser"), "a-b+c@d.e,f");
}

#[test]
fn text_reaches_site_programs_only_as_the_value_of_a_variable_or_within_the_subject() {
    if against_slurm() {
        return skip("Slurm passes a line break to MailProg");
    }
    const KEYS: [&str; 6] =
        ["Prolog", "Epilog", "PrologSlurmctld", "EpilogSlurmctld", "JobCompLoc", "MailProg"];
    // NUL separates the arguments and the variables, because no text can have it.
    let record = "to=WORK/$(basename $0); printf '%s\\0' \"$@\" > $to.arguments\n\
                  cat /proc/$$/environ > $to.environment; echo > $to.done";
    let shape = ClusterSpec::small().line("JobCompType=jobcomp/script");
    let shape = KEYS.iter().fold(shape, |shape, key| shape.line(format!("{key}=FOLDER/{key}")));
    let cluster = prepared(&shape, &KEYS.map(|key| (key, record)));
    let (alice, work) = (alice(&cluster), cluster.work());
    let text = format!("-x $(touch {0}/ran) `touch {0}/ran`\nBASH_ENV=/x\nBcc: a", work.display());
    let texts = ["--job-name", "--comment", "--extra", "--wckey"].map(|it| format!("{it}={text}"));
    let mut options = Vec::from_iter(texts.iter().map(String::as_str));
    options.extend(["--mail-type=END", "--mail-user=ada", "--export=ALL,BASH_ENV=/x", "-o", "-x"]);
    alice.sbatch(&options, "true");
    for key in KEYS {
        first_text(&work.join(format!("{key}.done")));
        let read = |part| fs::read_to_string(work.join(format!("{key}.{part}"))).unwrap();
        let (arguments, environment) = (read("arguments"), read("environment"));
        assert!(environment.contains("touch"), "{key} lacks the text: {environment}");
        assert!(!environment.split('\0').any(|it| it.starts_with("BASH_ENV")), "{key}");
        match Vec::from_iter(arguments.split_terminator('\0'))[..] {
            ["-s", subject, "ada"] if key == "MailProg" => {
                assert!(subject.starts_with("Slurm Job_id=") && !subject.contains('\n'));
            }
            [""] if key != "MailProg" => {}
            _ => panic!("{key} got {arguments:?}"),
        }
    }
    assert!(!work.join("ran").exists());

    let create = |name: &str| {
        let fields = ["Nodes=n1", "Users=root", "StartTime=now+1hour", "Duration=1"];
        cluster.client().run("scontrol", &[&["create", "reservation", name], &fields[..]].concat())
    };
    create("ReservationName=-x").refused();
    create("ReservationName=x-").ok();
}
