//! Jobs and steps of varied shapes that wait or run while daemons are replaced.

use std::fs::File;
use std::path::Path;
use std::process::Command;

use flurm_tests::{Cluster, ClusterSpec, eventually};

use crate::{alice, ended};

const GPUS_PER_NODE: u32 = 16;

/// Options of `sbatch`, options of `srun`, the step's tasks, and the GPUs that each task sees. The
/// options state both numbers, so they hold at every cluster version.
const REQUESTS: [(&str, &str, usize, usize); 9] = [
    ("-N2 -n4 -c2 --mem-per-cpu=50", "-c2", 4, 0),
    ("-n2 --hint=nomultithread --mem=300", "", 2, 0),
    ("-N2 --ntasks-per-node=1 --threads-per-core=1 -c2", "-c2", 2, 0),
    ("-n3 --ntasks-per-core=1", "", 3, 0),
    ("-N2 -n5 -m cyclic", "-n3 --exact", 3, 0),
    ("-N1 -n3 --overcommit", "", 3, 0),
    ("-N2 -n2 --gres=gpu:a100:1 --mem=200", "--exact --mem=100", 2, 1),
    ("-n2 --gpus-per-task=1 --mem-per-gpu=200", "", 2, 1),
    ("-N1 -n1 --gpus=2 --cpus-per-gpu=2", "-n1", 1, 2),
];

/// Two nodes with room for three [`JobSet`]s, however they are placed.
pub(super) fn cluster_shape() -> ClusterSpec {
    let node =
        format!("Sockets=2 CoresPerSocket=32 ThreadsPerCore=2 Gres=gpu:a100:{GPUS_PER_NODE}");
    let shape = ClusterSpec::replicated().nodes(2).cpus(128).memory(32_000).node_words(&node);
    shape.line("GresTypes=gpu").line("SelectTypeParameters=CR_Core_Memory")
}

/// Creates the GPUs of [`cluster_shape`] as null devices.
pub(super) fn create_gpus(dir: &Path) {
    for index in 0..GPUS_PER_NODE {
        let mut mknod = Command::new("mknod");
        mknod.arg(dir.join(format!("gpu{index}"))).args(["c", "1", "3"]);
        assert!(mknod.status().unwrap().success());
    }
    let files = format!("{}/gpu[0-{}]", dir.display(), GPUS_PER_NODE - 1);
    std::fs::write(dir.join("gres.conf"), format!("Name=gpu Type=a100 File={files}\n")).unwrap();
}

/// One job for each of [`REQUESTS`]. Its first step runs until [`JobSet::finish`], and a second one
/// follows.
pub(super) struct JobSet<'a> {
    cluster: &'a Cluster,
    ids: [u32; REQUESTS.len()],
    /// The tasks wait for the lock on this file.
    gate: File,
    /// Recorded when the jobs start.
    allocations: Vec<String>,
}

impl<'a> JobSet<'a> {
    /// Submits the jobs in a held state. `name` must be unique in the cluster.
    pub(super) fn submit(cluster: &'a Cluster, name: &str) -> Self {
        let gate = File::create_new(cluster.work().join(name)).unwrap();
        gate.lock().unwrap();
        let task = format!(
            "echo $SLURM_PROCID $CUDA_VISIBLE_DEVICES >> tasks.$SLURM_JOB_ID.$SLURM_STEP_ID; \
             flock --shared {name} true"
        );
        let ids = REQUESTS.map(|(job, step, ..)| {
            let options: Vec<&str> = job.split(' ').chain(["-H", "--no-requeue"]).collect();
            let step = format!("srun {step} sh -c '{task}'");
            alice(cluster).sbatch(&options, &format!("{step} && {step} && exit 7"))
        });
        Self { cluster, ids, gate, allocations: Vec::new() }
    }

    /// Releases the jobs, and waits until all tasks of their first steps run.
    pub(super) fn start(mut self) -> Self {
        let client = alice(self.cluster);
        client.run("scontrol", &["release", &self.ids.map(|id| id.to_string()).join(",")]).ok();
        for (id, (options, _, tasks, _)) in self.ids.into_iter().zip(REQUESTS) {
            eventually(&format!("the tasks of `{options}` run"), || {
                let record = client.job(id);
                assert!(!record.ended(), "`{options}` ended early: {}", self.output(id));
                if self.tasks(id, 0).len() >= tasks { Ok(()) } else { Err(record) }
            });
        }
        self.allocations = self.current_allocations();
        self
    }

    /// Checks that the jobs kept their allocations, lets them end, and checks that every task ran
    /// once and with its GPUs.
    pub(super) fn finish(self) {
        assert_eq!(self.current_allocations(), self.allocations);
        self.gate.unlock().unwrap();
        for (id, (options, _, tasks, gpus)) in self.ids.into_iter().zip(REQUESTS) {
            let record = ended(&alice(self.cluster), id);
            assert_eq!(record.get("ExitCode"), "7:0", "`{options}`: {}", self.output(id));
            let expected: Vec<_> = (0..tasks).map(|rank| (rank, gpus)).collect();
            for step in 0..2 {
                assert_eq!(self.tasks(id, step), expected, "step {step} of `{options}`");
            }
        }
    }

    /// Each job's CPU IDs, memory and GPU indices per node.
    fn current_allocations(&self) -> Vec<String> {
        let of_job = |id: u32| {
            let arguments = ["--details", "show", "job", &id.to_string()];
            let text = alice(self.cluster).run("scontrol", &arguments).ok();
            let nodes: String = text.lines().filter(|line| line.contains("CPU_IDs=")).collect();
            assert!(text.contains("JobState=RUNNING") && !nodes.is_empty(), "{text}");
            nodes
        };
        self.ids.map(of_job).into()
    }

    /// The rank and GPU count of each task that has started, sorted.
    fn tasks(&self, id: u32, step: u32) -> Vec<(usize, usize)> {
        let parse = |line: &str| {
            let mut words = line.split([' ', ',']);
            (words.next().unwrap().parse().unwrap(), words.count())
        };
        let mut tasks: Vec<_> =
            self.read(&format!("tasks.{id}.{step}")).lines().map(parse).collect();
        tasks.sort_unstable();
        tasks
    }

    fn output(&self, id: u32) -> String {
        self.read(&format!("slurm-{id}.out"))
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.cluster.work().join(name)).unwrap_or_default()
    }
}
