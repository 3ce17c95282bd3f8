//! Draws an `associations.conf` with roles, priorities, and limits at every level.

use flurm_base::Rng;

use super::USERS;
use crate::site::user_name;
use crate::system::CLUSTER;

pub(super) const ACCOUNTS: [&str; 3] = ["general", "physics", "chemistry"];
pub(super) const QOS: [&str; 3] = ["normal", "high", "low"];

/// Options, and the ranges of their values.
type Choices = [(&'static str, u64, u64)];

const OF_ASSOCIATIONS: &Choices = &[
    ("GrpJobs", 1, 4),
    ("GrpTRES=cpu", 4, 10),
    ("MaxJobs", 1, 2),
    ("MaxTRESPerJob=cpu", 3, 8),
    ("MaxWallDurationPerJob", 3, 8),
    ("Priority", 1, 4),
    ("Fairshare", 2, 5),
];
const OF_QOS: &Choices = &[
    ("GrpJobs", 1, 4),
    ("GrpTRES=mem", 2_000, 6_000),
    ("MaxJobsPerUser", 1, 2),
    ("MaxJobsPerAccount", 1, 3),
    ("MaxTRESPerUser=cpu", 4, 8),
    ("MaxTRESPerAccount=cpu", 4, 8),
    ("MaxTRESPerJob=cpu", 3, 8),
    ("MaxWallDurationPerJob", 3, 8),
    ("UsageFactor", 2, 3),
];
const OF_GPUS: &Choices = &[
    ("GrpTRES=gres/gpu", 1, 4),
    ("MaxTRESPerUser=gres/gpu", 1, 3),
    ("MaxTRESPerJob=gres/gpu", 1, 3),
];

pub(super) fn draw(rng: &mut Rng, tracks_gpus: bool) -> String {
    let level = ["None", "Operator", "Administrator"][rng.index(0..3)];
    let share = rng.unit() / 4.0;
    let mut some = |choices: &Choices| -> String {
        let option = |(name, low, high): &(&str, u64, u64)| {
            rng.chance(share).then(|| format!(":{name}={}", rng.range(*low..=*high)))
        };
        choices.iter().filter_map(option).collect()
    };
    let mut of_low = OF_QOS.to_vec();
    if tracks_gpus {
        of_low.retain(|(name, ..)| !name.contains("TRES"));
        of_low.extend(OF_GPUS);
    }
    let mut lines = vec![
        format!("QOS - low:Priority=1{}", some(&of_low)),
        format!("QOS - high:Priority=4:Preempt=normal,low{}", some(OF_QOS)),
        format!("Cluster - '{CLUSTER}':QOS='{}':DefaultQOS='normal'", QOS.join(",")),
        "Parent - 'root'\nUser - 'root':DefaultAccount='root'\nAccount - 'general'".into(),
        format!("Account - 'science'{}\nParent - 'science'", some(OF_ASSOCIATIONS)),
        format!("Account - 'physics'{}", some(OF_ASSOCIATIONS)),
        format!("Account - 'chemistry'{}", some(OF_ASSOCIATIONS)),
    ];
    let roles =
        ["".into(), "".into(), ":Coordinator='science'".into(), format!(":AdminLevel='{level}'")];
    for account in ACCOUNTS {
        lines.push(format!("Parent - '{account}'"));
        for (uid, role) in USERS.into_iter().zip(&roles) {
            let limits = if account == ACCOUNTS[0] { String::new() } else { some(OF_ASSOCIATIONS) };
            lines.push(format!(
                "User - '{}':DefaultAccount='general'{role}{limits}",
                user_name(uid)
            ));
        }
    }
    lines.join("\n") + "\n"
}
