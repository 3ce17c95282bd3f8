//! Three cluster configurations that together enable the features which read a job's values.

use std::collections::BTreeMap;
use std::io;

use flurm_conf::{Conf, TopologyConf};
use flurm_model::{
    AssociationSource, BurstPool, BurstRules, CLUSTER_VERSION_OLDEST, Config, FORMAT_VERSION,
    NodeFacts,
};

use super::leader::USER;

const COMMON: &str = "\
ClusterName=c
SlurmctldHost=c
MaxJobCount=200
MaxArraySize=100001
GresTypes=gpu,shard,net
Licenses=lic:2147483647,few:2
MpiParams=ports=20000-20999
ScronParameters=enable
AllowSpecResourcesUsage=yes
SlurmctldParameters=allow_user_triggers
NodeName=DEFAULT Sockets=2 CoresPerSocket=2 ThreadsPerCore=2 RealMemory=8000 TmpDisk=100
NodeName=n[1-3] Features=a Gres=gpu:big:2,shard:200,net:4P
NodeName=n[4-6] Features=b,a Weight=2
PartitionName=main Nodes=n[1-6] Default=YES
";

const BACKFILL: &str = "\
SchedulerParameters=enable_user_top
DefMemPerCPU=100
PrologFlags=Contain
PartitionName=other Nodes=n[2-5] MaxCPUsPerNode=6 MaxTime=60
";

const GANG: &str = "\
SchedulerType=sched/builtin
SelectTypeParameters=CR_Core,CR_ONE_TASK_PER_CORE
TopologyPlugin=topology/tree
PreemptType=preempt/partition_prio
PreemptMode=SUSPEND,GANG
PartitionName=other Nodes=n[1-6] PriorityTier=2 OverSubscribe=FORCE:2
";

const SWITCHES: &str = "\
SwitchName=s1 Nodes=n[1-3]
SwitchName=s2 Nodes=n[4-6]
SwitchName=top Switches=s[1-2]
";

const ACCOUNTING: &str = "\
DefMemPerCPU=100
AccountingStorageEnforce=associations,limits,safe,qos
PriorityType=priority/multifactor
PriorityWeightAge=1000
PriorityWeightJobSize=1000
PriorityWeightFairshare=1000
PriorityWeightTRES=CPU=1000,Mem=1000,GRES/gpu=1000
PreemptType=preempt/partition_prio
PreemptMode=REQUEUE
PartitionName=other Nodes=n[1-6] PriorityTier=2 TRESBillingWeights=CPU=1,Mem=1G,GRES/net=2
";

const ASSOCIATIONS: &str = "\
QOS - normal:UsageFactor=2.0:MaxTRESPerUser=mem=40000
Parent - root
User - root
Account - a:GrpTRES=cpu=40:GrpTRESMins=cpu=4000000000000:GrpTRESRunMins=mem=4000000000000000
Parent - a
User - alice:DefaultAccount=a:MaxTRESMinsPerJob=cpu=4000000000000
";

fn loader(text: &str) -> impl Fn(&str) -> io::Result<String> {
    move |_| Ok(text.to_owned())
}

/// The newest cluster version for three choices in four. The other is the oldest that is served.
pub(super) fn version(choice: u8) -> u8 {
    match choice {
        ..64 => CLUSTER_VERSION_OLDEST,
        64.. => FORMAT_VERSION,
    }
}

fn lines(choice: u8) -> &'static str {
    [BACKFILL, GANG, ACCOUNTING][usize::from(choice % 3)]
}

pub(super) fn conf(choice: u8) -> Conf {
    let conf = flurm_conf::parse(&loader(&format!("{COMMON}{}", lines(choice))), "slurm.conf");
    conf.expect("a valid slurm.conf")
}

pub(super) fn config(choice: u8) -> Config {
    let (site, conf) = (lines(choice), conf(choice));
    let mut config = flurm_ctld::cluster_config(&conf, 0);
    let settings = &mut config.settings;
    settings.accounting.source =
        if site == ACCOUNTING { AssociationSource::File } else { AssociationSource::None };
    if site == GANG {
        let tree = TopologyConf::parse(&loader(SWITCHES), "topology.conf");
        settings.topology = flurm_ctld::topology(&conf, &tree.expect("a valid topology.conf"));
    }
    if site == ACCOUNTING {
        let parsed = flurm_conf::associations::parse(&loader(ASSOCIATIONS), "associations.conf");
        settings.accounting.associations = parsed.expect("valid associations").associations;
        settings.accounting.uids = BTreeMap::from([("root".into(), 0), ("alice".into(), USER)]);
        let pools = vec![BurstPool { name: "pool".into(), total: u64::MAX, granularity: 3 }];
        settings.burst =
            Some(BurstRules { directive: "BB".into(), pools, ..BurstRules::default() });
    }
    config
}

/// The registration data of a node.
pub(super) fn facts(has_gres: bool) -> NodeFacts {
    let gres = "gpu:big:1(IDX;C=0-1),gpu:big:1(IDX;C=2-3),shard:100(IDX),shard:100(IDX),net:4P";
    NodeFacts {
        cpus: 8,
        boards: 1,
        sockets: 2,
        cores_per_socket: 2,
        threads_per_core: 2,
        real_memory_mb: 8_000,
        tmp_disk_mb: 100,
        gres: has_gres.then(|| gres.to_owned()),
        ..NodeFacts::default()
    }
}
