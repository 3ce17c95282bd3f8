// Photographs every page of a real cluster with a made-up workload.
// Runs in a mount namespace of its own (see ci/dashboard), where it adds users and GPUs.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, readlinkSync } from "node:fs";
import { rmSync, statSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";

import { card, finish, launch, open, shows, step, visit } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const IMAGE_BYTES_MAX = 200_000;
const FOLDER = process.env.FLURM_SCREENSHOTS;
/** Users, with their accounts and shares. */
const USERS = {
  modeller: ["climate", 40],
  analyst: ["genomics", 25],
  trainer: ["vision", 20],
  student: ["materials", 15],
};
/** The job of job.png. The stand-in for NVML reports the GPU load that the job writes to it. */
const TRAINING = String.raw`
import itertools, os, random, time
def work(busy, idle):
    end = time.process_time() + busy
    while time.process_time() < end: pass
    time.sleep(idle)
def load_gpu(percent):
    with open(f"../nvml/process.{os.getpid()}", "w") as file:
        print(os.environ["CUDA_VISIBLE_DEVICES"][0], 9000, percent, file=file)
print("loading 12 shards")
shards = [work(0.5, 0.5) or b"x" * (48 << 20) for _ in range(12)]
for epoch in itertools.count(1):
    load_gpu(random.randint(66, 78))
    for _ in range(6): work(0.9, 0.1)
    print(f"epoch {epoch:2}  loss {2 / (epoch + 1):.4f}  accuracy {0.93 - 0.5 / epoch:.3f}")
    if epoch % 4 == 0:
        print(f"saving checkpoint-{epoch}.pt")
        load_gpu(0)
        work(1, 5)
`;
const WORKLOAD = [
  "modeller -Jocean-spinup -N8 -c32 --mem=48G -t150",
  "trainer -Jsegmenter-train -pgpu -N3 -c24 --mem=40G --gres=gpu:8 -t240",
  "student -Jdft-relax -N4 -c32 --mem=32G -t95",
  "analyst -Jvariant-call -c20 --mem=40G -t40 -a1-40%2",
  "modeller -Jregrid-era -N3 -c16 --mem=24G -t70",
  "student -Jphonon-scan -N2 -c24 --mem=20G -t180",
  "modeller -Jensemble-run -N10 -c32 --mem=48G -t120",
  "trainer -Jfinetune-large -pgpu -N4 -c16 --mem=40G --gres=gpu:8 -t60",
  "student -Jmd-anneal -N6 -c32 --mem=32G -t110",
  "analyst -Jassembly -N12 -c32 --mem=56G -t75",
  "modeller -Jpostprocess -c8 -t30 -dafterok:1",
  "student -Jband-plot -c2 -t10 -H -a1-12",
  "analyst -Jfastqc -pdebug --mem=1G -t1 -a1-9 --wrap=true",
];

function addUsers() {
  assert.notEqual(readlinkSync("/proc/self/ns/mnt"), readlinkSync(`/proc/${process.ppid}/ns/mnt`));
  const lines = Object.keys(USERS).map((name, at) => `${name}:x:${61_000 + at}:65534::/:/bin/sh\n`);
  const copy = join(FOLDER, "passwd");
  writeFileSync(copy, readFileSync("/etc/passwd", "utf8") + lines.join(""));
  execFileSync("mount", ["--bind", copy, "/etc/passwd"]);
}

/** Installs the stand-in for NVML, and returns its directory, which jobs can reach. */
function addGpus() {
  const cwd = mkdtempSync(join(tmpdir(), "flurm-gpus."));
  chmodSync(cwd, 0o755);
  process.on("exit", () => rmSync(cwd, { recursive: true }));
  // Chromium does not start with the stand-in's description of the CPUs.
  const script = '. "$0"; nvidia_gpus h100; umount /proc/cpuinfo dev';
  execFileSync("bash", ["-ec", script, resolve("tests/gpus/stand-ins.sh")], {
    cwd,
  });
  process.env.LD_LIBRARY_PATH = join(cwd, "nvml");
  return cwd;
}

function startCluster(hardware) {
  const lines = [
    "ClusterName=lab",
    "PriorityType=priority/multifactor",
    "GresTypes=gpu",
    "JobAcctGatherFrequency=task=2",
    "Licenses=solver:8",
    "SlurmctldParameters=dashboard_actions",
    "AccountingStorageTRES=gres/gpu",
  ];
  const cluster = new Cluster(
    ...["--nodes", "30", "--cpus", "32", "--memory", "65535"],
    ...lines.flatMap((line) => ["--line", line]),
    ...["--partition", "PartitionName=gpu Nodes=n[27-30] MaxTime=1-0"],
    ...["--partition", "PartitionName=debug Nodes=n[10-13] MaxTime=30"],
  );
  const nodes = /^NodeName=n\[1-30\](.*Port=)\[(\d+)-\d+\](.*)$/m;
  cluster.replace("slurm.conf", nodes, (_, before, port, after) => {
    const line = (first, last) =>
      `NodeName=n[${first}-${last}]${before}[${+port + first - 1}-${+port + last - 1}]${after}`;
    return `${line(1, 26)}\n${line(27, 30)} Gres=gpu:8`;
  });
  cluster.replace(
    "slurm.conf",
    "ALL Default=YES MaxTime=INFINITE",
    "n[1-26] Default=YES MaxTime=2-0",
  );
  cluster.append("gres.conf", "NodeName=n[27-30] AutoDetect=nvml");
  symlinkSync(join(hardware, "nvml"), join(cluster.folder, "nvml"));
  cluster.publish("trainer", "train.py", TRAINING);
  cluster.run("root", "scontrol", "reconfigure");
  // A node samples GPUs only if it has started with them.
  for (const name of ["n27", "n28", "n29", "n30"]) {
    for (const command of ["kill", "restart"]) cluster.control(command, name);
  }
  for (const [user, [account, shares]] of Object.entries(USERS)) {
    cluster.run("root", "sacctmgr", "-i", "add", "account", account, `fairshare=${shares}`);
    cluster.run("root", "sacctmgr", "-i", "add", "user", user, `account=${account}`);
  }
  cluster.run("root", "scontrol", "update", "nodename=n14", "state=drain", "reason=replace DIMM");
  for (const line of [
    "sacctmgr -i add qos long priority=10 maxwall=7-0 maxjobsperuser=4 maxtresperuser=cpu=256",
    "scontrol create reservation=firmware start=now+9days duration=240 nodes=ALL users=root flags=maint",
  ]) {
    cluster.run("root", ...line.split(" "));
  }
  return cluster;
}

mkdirSync(FOLDER, { recursive: true });
addUsers();
const cluster = startCluster(addGpus());
const ids = WORKLOAD.map((line) => cluster.sbatch(...line.split(" ")));
const training = cluster.sbatch(
  ..."trainer -Jembed-train -pgpu -c4 --mem=4G --gres=gpu:2 -t55 -oembed-train.log".split(" "),
  "--wrap=exec python3 -u train.py",
);
const browser = await launch();
const page = await open(browser, `${cluster.address()}#token=${cluster.token("modeller")}`);

await step("every page, light and dark", async () => {
  await page.getByRole("link", { name: "Overview" }).click();
  await shows(page, ".figure small", /^9 completed/);
  cluster.run("root", "sacctmgr", "-i", "roll", "now-1hour", "now+2hours");
  for (const [name, fragment, selector] of [
    ["my-jobs", "", card("Recently finished")],
    ["timeline", "timeline", ".row .planned"],
    ["queue", "jobs", "#total"],
    ["job", `jobs/${ids[6]}`, card("Why it is pending")],
    ["nodes", "nodes", ".node-map"],
    ["array", `jobs/${ids[3]}`, card("Array tasks")],
    ["history", "history?user=*", card("Finished jobs")],
    ["trends", "trends", card("Waits")],
    ["goodput", "goodput", card("Node hours")],
    ["reservations", "reservations", card("List")],
    ["qos", "qos", ".limits"],
    ["licenses", "licenses", ".gauge"],
    ["accounts", "accounts", card("Fair share")],
    ["node", "nodes/n27", card("Details")],
    ["controllers", "controllers", card("Raft members")],
    ["overview", "overview", card("Partitions")],
  ]) {
    await visit(page, `#/${fragment}`);
    await page.locator(selector).first().waitFor();
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: join(FOLDER, `${name}-${colorScheme}.png`), fullPage: true });
    }
  }
});

async function publish(tab, name) {
  const path = `docs/images/${name}.png`;
  await shows(tab, "#connection", ["Live"]);
  await tab.mouse.move(0, 0);
  await tab.screenshot({ path, fullPage: name !== "job" });
  assert.ok(statSync(path).size < IMAGE_BYTES_MAX);
}

await step("dashboard.png", async () => {
  await shows(page, ".figure small", /^9 completed/);
  await publish(page, "dashboard");
});

await step("job.png", async () => {
  const tab = await open(browser, cluster.link("trainer", cluster.address()));
  await tab.getByRole("link", { name: training, exact: true }).click();
  for (const epoch of [5, 10, 14]) await shows(tab, "#tail", new RegExp(`epoch +${epoch}`));
  await shows(tab, card("What to request next time"), /--gpus/);
  await tab.setViewportSize({ width: 1360, height: 870 });
  await tab.emulateMedia({ colorScheme: "dark" });
  await tab.screenshot({ path: join(FOLDER, "running-job-dark.png"), fullPage: true });
  await tab.emulateMedia({ colorScheme: "light" });
  await publish(tab, "job");
});

await finish(browser);
