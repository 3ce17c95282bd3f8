// The fields of the API's replies that the pages use; see src/query/inspect/reply.rs and
// src/query/dashboard.
// Only the type checker reads this file.

import type { Content } from "./dom.js";

/** The result of a page module. */
export interface Screen {
  title: string;
  content: Content;
  /** The output that the page shows. */
  follows?: OutputSource;
}

export interface OutputSource {
  id: string;
  stream: string;
  /** Changes when the job starts, ends or is requeued. */
  run: string;
}

/** The reply of each path under `api/`. */
export interface Resources {
  summary: Summary;
  controllers: Controllers;
  partitions: { rows: Partition[] };
  jobs: Page<Job>;
  "job-counts": Counts;
  job: JobDetail;
  "job-usage": JobUsage;
  "job-output": JobOutput;
  explain: Explanation;
  history: History;
  timeline: Timeline;
  nodes: Page<Node>;
  "node-map": NodeMap;
  node: { node: Node; attributes: Attribute[]; jobs: Page<Job> };
  usage: Usage;
  viewer: Viewer;
  reservations: { now: number; rows: Reservation[] };
  licenses: { rows: License[] };
  qos: { rows: Qos[] };
  finished: { total: number; rows: FinishedJob[] };
  utilization: { period: Period; points: UsagePoint[] };
  waits: { period: Period; points: WaitPoint[]; only_own: boolean };
  goodput: Goodput;
}

export interface Goodput {
  only_own: boolean;
  total: GoodputRow;
  jobs: GoodputRow[];
  accounts: GoodputRow[];
  nodes: GoodputRow[];
  suspects: Suspect[];
}

export interface GoodputRow {
  name: string;
  attempts: number;
  node_hours: Hours;
  gpu_hours: Hours;
}

export type Hours = Record<
  "allocated" | "work" | "idle_gpus" | "failures" | "restarts" | "preemption",
  number
>;

export interface Suspect {
  node: string;
  has_failed_itself: boolean;
  failures: number;
  expected: number;
  p_value: number;
}

export interface Page<Row> {
  total: number;
  count: number;
  offset: number;
  limit: number;
  rows: Row[];
}

export interface Group {
  value: string;
  count: number;
}

export interface Counts {
  count: number;
  groups: Group[];
}

export interface Attribute {
  name: string;
  value: string;
}

/** Configured and allocated resources of one node or of all. */
export interface Capacity {
  cpus: number;
  cpus_allocated: number;
  memory_mb: number;
  memory_allocated_mb: number;
  gpus: number;
  gpus_allocated: number;
}

export interface Summary {
  cluster: string;
  user: string;
  jobs_are_private: boolean;
  jobs: Counts;
  nodes: (Capacity & { states: Counts }) | null;
}

export interface Job {
  id: string;
  job_id: number;
  query_id: string;
  name: string;
  user: string;
  uid: number;
  account: string;
  qos: string;
  partition: string;
  state: string;
  reason: string;
  priority: number;
  cpus: number;
  nodes: number;
  memory_mb: number;
  gpus: number;
  nodelist: string;
  submit_time: number;
  start_time: number | null;
  end_time: number | null;
  time_limit_s: number | null;
  elapsed_s: number;
  exit_code: string | null;
}

export interface Step {
  id: string;
  name: string;
  nodelist: string;
  tasks: number;
  cpus: number;
  start_time: number;
}

export interface JobExplanation {
  id: string;
  pending: boolean;
  findings: { reason: string; text: string; jobs: string[] }[];
  suggestions: string[];
  expected_start: number | null;
  expected_nodes: string | null;
  likely_start?: number | null;
  latest_start?: number | null;
}

export interface Explanation {
  jobs: JobExplanation[];
  omitted: number;
}

export interface JobDetail {
  job: Job;
  attributes: Attribute[];
  steps: Step[];
  members: Page<Job> | null;
  member_states: Group[];
  explanation: JobExplanation | null;
}

export interface JobUsage {
  job: Pick<Job, "id" | "name" | "state" | "start_time" | "end_time" | "time_limit_s">;
  allocated: { cpus: number; memory_mb: number; gpus: number };
  nodes: number;
  nodes_sampled: number;
  points: { time: number; cpus: number; memory_mb: number; gpus: number | null }[];
  advice: { text: string; option: string | null }[];
  idle_gpus: string | null;
}

export interface JobOutput {
  state: string;
  is_finished: boolean;
  restarts: number;
  path: string | null;
  has_error_file: boolean;
  cursor: string;
  /** Base64. */
  data: string;
  offset: number;
  size: number;
  is_reset: boolean;
  warning: string | null;
}

export interface History {
  entries: { time: number; job: string; event: string; state: string; detail: string }[];
  incomplete: string | null;
}

export interface Timeline {
  now: number;
  running: Page<Job>;
  planned: Page<Job>;
}

export interface Node extends Capacity {
  name: string;
  state: string;
  reason: string;
  partitions: string[];
  features: string[];
  jobs: number;
}

export interface NodeMap {
  states: Group[];
  names: string[];
  state: number[];
  cpus: number[];
  cpus_allocated: number[];
  gpus: number[];
  gpus_allocated: number[];
}

export interface Partition {
  name: string;
  is_default: boolean;
  state: string;
  time_limit_s: number | null;
  nodes: number;
  cpus: number;
  cpus_allocated: number | null;
  running_jobs: number;
  pending_jobs: number;
}

export interface AccountLoad {
  account: string;
  running_jobs: number;
  running_cpus: number;
  running_gpus: number;
  pending_jobs: number;
  pending_cpus: number;
}

export interface Share {
  account: string;
  user: string | null;
  partition: string | null;
  depth: number;
  shares_raw: number | null;
  shares_norm: number;
  usage_raw: number;
  usage_effective: number;
  fair_share: number | null;
}

export interface Usage {
  accounts: AccountLoad[];
  accounts_total: number;
  shares: Share[];
  shares_total: number;
}

export interface Controller {
  name: string;
  role: string;
  is_voter: boolean;
  term: number | null;
  last_log: number | null;
  applied: number | null;
  lag: number | null;
  version: string | null;
}

export interface Controllers {
  answered_by: string;
  leader: string | null;
  has_quorum: boolean;
  quorum: number;
  commit: number | null;
  cluster_version: number;
  rows: Controller[];
}

export interface Viewer {
  uid: number;
  user: string;
  allows_actions: boolean;
  is_operator: boolean;
  is_administrator: boolean;
  has_accounting: boolean;
}

export interface Reservation {
  name: string;
  start_time: number;
  end_time: number;
  nodelist: string;
  tres: string;
  access: string;
  flags: string[];
}

export interface License {
  name: string;
  total: number;
  used: number;
  reserved: number;
}

export interface Qos {
  name: string;
  priority: number;
  usage_factor: number;
  preempts: string[];
  flags: string[];
  limits: string[];
}

export interface FinishedJob {
  id: string;
  name: string;
  user: string;
  account: string;
  partition: string;
  state: string;
  exit_code: string;
  end_time: number;
  elapsed_s: number;
  cpus: number;
  memory_mb: number;
  gpus: number;
  cpu_efficiency: number | null;
  memory_efficiency: number | null;
  gpu_efficiency: number | null;
}

export interface Period {
  start: number;
  end: number;
  step_s: number;
}

export interface UsagePoint {
  time: number;
  cpus: number;
  cpus_allocated: number;
  cpus_down: number;
  cpus_pending: number;
  gpus: number;
  gpus_allocated: number;
  gpus_down: number;
}

export interface WaitPoint {
  time: number;
  jobs: number;
  median_s: number;
  high_s: number;
}
