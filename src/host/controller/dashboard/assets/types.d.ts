// The fields of the API's replies that the pages use; see src/ctld/inspect/reply.rs.
// Only the type checker reads this file.

import type { Content } from "./dom.js";

/** The result of a page module. */
export interface Screen {
  title: string;
  content: Content;
}

/** The reply of each path under `api/`. */
export interface Resources {
  summary: Summary;
  controllers: Controllers;
  partitions: { rows: Partition[] };
  jobs: Page<Job>;
  "job-counts": Counts;
  job: JobDetail;
  explain: Explanation;
  history: History;
  timeline: Timeline;
  nodes: Page<Node>;
  "node-map": NodeMap;
  node: { node: Node; attributes: Attribute[]; jobs: Page<Job> };
  usage: Usage;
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
