// A real cluster with the dashboard, started by `flurm-cluster` and used through Slurm's clients.

import { execFileSync } from "node:child_process";
import { appendFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

const TOOL = join(process.env.FLURM_BIN_DIR, "flurm-cluster");

export class Cluster {
  /** Starts a cluster with these options of `flurm-cluster start`. It ends with this process. */
  constructor(...options) {
    this.folder = mkdtempSync(join(tmpdir(), "flurm-dashboard."));
    process.on("exit", (status) => this.#stop(status));
    for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));
    this.control("start", "--dashboard", ...options);
    this.port = /^SlurmctldPort=(\d+)/m.exec(this.read("slurm.conf"))[1];
  }

  #stop(status) {
    this.control("stop");
    if (status === 0) rmSync(this.folder, { recursive: true });
    else console.error(`the cluster's logs are in ${this.folder}/log`);
  }

  /** Runs a subcommand of `flurm-cluster`. */
  control(command, ...rest) {
    return execFileSync(TOOL, [command, this.folder, ...rest], { encoding: "utf8" }).trim();
  }

  read(file) {
    return readFileSync(join(this.folder, file), "utf8");
  }

  append(file, ...lines) {
    appendFileSync(join(this.folder, file), `${lines.join("\n")}\n`);
  }

  replace(file, before, after) {
    writeFileSync(join(this.folder, file), this.read(file).replace(before, after));
  }

  /** Runs a client as `user`, and returns its output. */
  run(user, ...command) {
    const identity = [`--reuid=${user}`, "--regid=nogroup", "--clear-groups"];
    return execFileSync("setpriv", [...identity, ...command], {
      cwd: join(this.folder, "work"),
      env: { PATH: "/usr/bin:/bin", SLURM_CONF: join(this.folder, "slurm.conf") },
      encoding: "utf8",
      maxBuffer: 1 << 26,
      stdio: "pipe",
    }).trim();
  }

  /** Submits a job that runs until it is cancelled, and returns its ID. */
  sbatch(user, ...options) {
    return this.run(user, "sbatch", "--parsable", "-o/dev/null", "--wrap=sleep 3600", ...options);
  }

  /** The line that `scontrol token` prints. */
  tokenLine(user, seconds = 3600) {
    return this.run(user, "scontrol", "token", `lifespan=${seconds}`);
  }

  token(user, seconds) {
    return this.tokenLine(user, seconds).replace("SLURM_JWT=", "");
  }

  /** The sign-in link that `flurm dashboard` prints, moved to the controller of `address`. */
  link(user, address) {
    const link = new URL(this.run(user, join(process.env.FLURM_BIN_DIR, "flurm"), "dashboard"));
    return Object.assign(link, { hostname: new URL(address).hostname }).href;
  }

  /** Creates a file of `user` in the jobs' directory. No job sees it incomplete. */
  publish(user, file, text) {
    this.run(user, "sh", "-c", 'printf %s "$1" > "$0.new" && mv "$0.new" "$0"', file, text);
  }

  /** The address of the dashboard on a controller. */
  address(controller = "c1") {
    return `http://127.0.0.${controller.slice(1)}:${this.port}/dashboard/`;
  }
}
