// Photographs every page of a real cluster with a made-up workload.
// Runs in a mount namespace of its own (see ci/dashboard), where it adds users to /etc/passwd.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdirSync, readFileSync, readlinkSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";

import { card, finish, launch, open, shows, step, visit } from "./browser.mjs";
import { Cluster } from "./cluster.mjs";

const IMAGE = "docs/images/dashboard.png";
const IMAGE_BYTES_MAX = 200_000;
const FOLDER = process.env.FLURM_SCREENSHOTS;
/** Users, with their accounts and shares. */
const USERS = {
  modeller: ["climate", 40],
  analyst: ["genomics", 25],
  trainer: ["vision", 20],
  student: ["materials", 15],
};
const WORKLOAD = [
  "modeller -Jocean-spinup -N8 -c32 --mem=48G -t150",
  "trainer -Jsegmenter-train -pgpu -N3 -c24 --mem=40G --gres=gpu:4 -t240",
  "student -Jdft-relax -N4 -c32 --mem=32G -t95",
  "analyst -Jvariant-call -c20 --mem=40G -t40 -a1-40%2",
  "modeller -Jregrid-era -N3 -c16 --mem=24G -t70",
  "trainer -Jembed-eval -pgpu -c8 --mem=16G --gres=gpu:2 -t55",
  "student -Jphonon-scan -N2 -c24 --mem=20G -t180",
  "modeller -Jensemble-run -N10 -c32 --mem=48G -t120",
  "trainer -Jfinetune-large -pgpu -N4 -c16 --mem=40G --gres=gpu:4 -t60",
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

function startCluster() {
  const lines = [
    "ClusterName=lab",
    "PriorityType=priority/multifactor",
    "GresTypes=gpu",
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
    return `${line(1, 26)}\n${line(27, 30)} Gres=gpu:4`;
  });
  cluster.replace(
    "slurm.conf",
    "ALL Default=YES MaxTime=INFINITE",
    "n[1-26] Default=YES MaxTime=2-0",
  );
  // A GPU needs a device file; these are aliases of /dev/null, zero, full and random.
  for (const [index, minor] of ["3", "5", "7", "8"].entries()) {
    execFileSync("mknod", [join(cluster.folder, `gpu${index}`), "c", "1", minor]);
  }
  cluster.append("gres.conf", `NodeName=n[27-30] Name=gpu File=${cluster.folder}/gpu[0-3]`);
  cluster.run("root", "scontrol", "reconfigure");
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
const cluster = startCluster();
const ids = WORKLOAD.map((line) => cluster.sbatch(...line.split(" ")));
const browser = await launch();
const page = await open(browser, `${cluster.address()}#token=${cluster.token("modeller")}`);

await step("every page, light and dark", async () => {
  await shows(page, ".figure small", /^9 completed/);
  cluster.run("root", "sacctmgr", "-i", "roll", "now-1hour", "now+2hours");
  for (const [name, fragment, selector] of [
    ["timeline", "timeline", ".row .planned"],
    ["queue", "jobs", "#total"],
    ["job", `jobs/${ids[7]}`, card("Why it is pending")],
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
    ["overview", "", card("Partitions")],
  ]) {
    await visit(page, `#/${fragment}`);
    await page.locator(selector).first().waitFor();
    for (const colorScheme of ["dark", "light"]) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: join(FOLDER, `${name}-${colorScheme}.png`), fullPage: true });
    }
  }
});

await step(IMAGE, async () => {
  await shows(page, "#connection", ["Live"]);
  await shows(page, ".figure small", /^9 completed/);
  await page.screenshot({ path: IMAGE, fullPage: true });
  assert.ok(statSync(IMAGE).size < IMAGE_BYTES_MAX);
});

await finish(browser);
