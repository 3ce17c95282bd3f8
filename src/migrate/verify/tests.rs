//! The comparison tells a job's progress from damage.

use super::{Interval, Record, Records, View, compare};

fn job(words: &str) -> Records {
    let pairs = words.split(' ').filter_map(|word| word.split_once('='));
    let record: Record = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
    Records::from([("7".to_owned(), record)])
}

fn differing(view: View, before: &str, after: &str, interval: &Interval) -> String {
    let after = if after.is_empty() { Records::new() } else { job(after) };
    let found = compare(view, &job(before), &after, interval).into_iter();
    found.map(|one| one.field.map_or("missing".to_owned(), |it| it.0)).collect::<Vec<_>>().join(" ")
}

#[test]
fn jobs_may_only_make_progress() {
    for line in [
        "State=PENDING NodeList= Reason=Priority | State=RUNNING NodeList=n1 Reason=None | ",
        "State=PENDING Reason=Priority StartTime=5 | State=PENDING Reason=Resources StartTime=9 | ",
        "State=PENDING TimeLimit=5 | State=PENDING TimeLimit=6 | TimeLimit",
        "State=PENDING Reason=Priority | State=PENDING Reason=JobHeldAdmin | Reason",
        "State=PENDING Reason=JobHeldUser | State=PENDING Reason=JobHeldAdmin | Reason",
        "State=PENDING Reason=JobHeldUser | State=RUNNING Reason=None | Reason State",
        "State=PENDING Dependency=afterok:1(unfulfilled),afterok:2(unfulfilled) | State=PENDING Dependency=afterok:2(failed) | ",
        "State=PENDING Dependency=(null) | State=PENDING Dependency=afterok:2(failed) | Dependency",
        "State=RUNNING NodeList=n1 StartTime=5 | State=RUNNING NodeList=n2 StartTime=6 | NodeList StartTime",
        "State=SUSPENDED | State=RUNNING | State",
        "State=RUNNING RestartCnt=0 | State=PENDING RestartCnt=1 | RestartCnt",
        "State=RUNNING Account=a | State=COMPLETED Account=b | Account",
        "State=COMPLETED | State=CANCELLED | State",
        "State=COMPLETED |  | ",
        "State=RUNNING |  | missing",
    ] {
        let [before, after, expected] = line.split(" | ").collect::<Vec<_>>()[..] else { panic!() };
        assert_eq!(differing(View::JOBS, before, after, &Interval::default()), expected, "{line}");
    }
    let interval = Interval { ended: job("End=9"), usage_left: 0.9 };
    assert_eq!(differing(View::JOBS, "State=RUNNING", "", &interval), "");
    assert_eq!(differing(View::SHARES, "RawUsage=100", "RawUsage=90", &interval), "");
    assert_eq!(differing(View::SHARES, "RawUsage=100", "RawUsage=89", &interval), "RawUsage");
}

#[test]
fn users_text_cannot_add_or_hide_a_job() {
    let row = |id: &str, name: &str| {
        let mut fields = ["x"; 24];
        (fields[0], fields[8]) = (id, name);
        fields.join("\u{1f}") + "\u{1e}\n"
    };
    let records = View::JOBS.parse(&(row("1", "a|b\n3,c") + &row("2_5", "")));
    assert!(records.keys().eq(["1", "2_5"]));
    assert_eq!(records["1"]["Name"], "a|b\n3,c");
}
