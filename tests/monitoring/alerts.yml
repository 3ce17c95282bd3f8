# `promtool test rules` for the packaged alerts. Cluster `a` has the fault; the others are just
# short of it or only resemble it, and must not fire.
rule_files:
  - ../../packaging/monitoring/alerts.yml
evaluation_interval: 1m

tests:
  - interval: 1m
    input_series:
      - {series: 'flurm_raft_has_quorum{cluster="a", job="flurmctld", instance="c1"}', values: 0x40}
      - {series: 'up{cluster="a", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'up{cluster="a", job="flurmctld", instance="c2"}', values: 0x40}
      - {series: 'up{cluster="all-down", job="flurmctld", instance="c1"}', values: 0x40}
      - {series: 'flurm_raft_has_quorum{cluster="b", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'up{cluster="b", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'up{cluster="b", job="flurmctld", instance="c2"}', values: 0x40}
    alert_rule_test:
      - {alertname: FlurmNoQuorum, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmNoQuorum
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, severity: critical}
            exp_annotations: {summary: "No controller of a has a quorum; requests are not served."}
          - exp_labels: {cluster: all-down, severity: critical}
            exp_annotations: {summary: "No controller of all-down has a quorum; requests are not served."}

  - interval: 1m
    input_series:
      - {series: 'up{cluster="a", job="flurmctld", instance="c1"}', values: 0x40}
      - {series: 'up{cluster="b", job="flurmctld", instance="c1"}', values: 1x40}
    alert_rule_test:
      - {alertname: FlurmControllerDown, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmControllerDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, severity: warning}
            exp_annotations: {summary: "The controller c1 cannot be scraped."}

  - interval: 1m
    input_series:
      - {series: 'flurm_raft_has_quorum{cluster="a", job="flurmctld", instance="c1"}', values: 0x40}
      - {series: 'flurm_raft_has_quorum{cluster="a", job="flurmctld", instance="c2"}', values: 1x40}
      - {series: 'flurm_raft_has_quorum{cluster="b", job="flurmctld", instance="c1"}', values: 0x40}
    alert_rule_test:
      - {alertname: FlurmControllerIsolated, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmControllerIsolated
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, severity: warning}
            exp_annotations: {summary: "The controller c1 does not reach the leader."}

  - interval: 1m
    input_series:
      - {series: 'flurm_ready_check{cluster="a", job="flurmctld", instance="c1", check="auth"}', values: 0x40}
      - {series: 'flurm_ready_check{cluster="a", job="flurmctld", instance="c1", check="quorum"}', values: 0x40}
      - {series: 'flurm_ready_check{cluster="b", job="flurmctld", instance="c1", check="auth"}', values: 1x40}
    alert_rule_test:
      - {alertname: FlurmDaemonNotReady, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmDaemonNotReady
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, check: auth, severity: warning}
            exp_annotations: {summary: "c1 fails its auth check."}

  - interval: 1m
    input_series:
      - {series: 'flurm_raft_is_leader{cluster="a", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'flurm_nodes{cluster="a", job="flurmctld", instance="c1", state="down"}', values: 2x40}
      - {series: 'flurm_raft_is_leader{cluster="b", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'flurm_nodes{cluster="b", job="flurmctld", instance="c1", state="down"}', values: 0x40}
      - {series: 'flurm_nodes{cluster="b", job="flurmctld", instance="c1", state="powered_down"}', values: 9x40}
      - {series: 'flurm_nodes{cluster="b", job="flurmctld", instance="stale", state="down"}', values: 2x40}
    alert_rule_test:
      - {alertname: FlurmNodesUnavailable, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmNodesUnavailable
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, severity: warning}
            exp_annotations: {summary: "Nodes of a are down or not responding."}

  - interval: 1m
    input_series:
      - {series: 'flurm_disk_available_bytes{cluster="a", job="flurmctld", instance="c1", directory="data"}', values: 5x40}
      - {series: 'flurm_disk_size_bytes{cluster="a", job="flurmctld", instance="c1", directory="data"}', values: 100x40}
      - {series: 'flurm_disk_available_bytes{cluster="b", job="flurmctld", instance="c1", directory="data"}', values: 15x40}
      - {series: 'flurm_disk_size_bytes{cluster="b", job="flurmctld", instance="c1", directory="data"}', values: 100x40}
    alert_rule_test:
      - {alertname: FlurmDiskSpaceLow, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmDiskSpaceLow
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, directory: data, severity: critical}
            exp_annotations: {summary: "The data directory of c1 has less than 10% free space."}

  - interval: 1m
    input_series:
      - {series: 'flurm_raft_digest_mismatches{cluster="a", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'flurm_raft_digest_mismatches{cluster="b", job="flurmctld", instance="c1"}', values: 0x40}
    alert_rule_test:
      - alertname: FlurmStateDiverged
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, severity: critical}
            exp_annotations: {summary: "The state of c1 differs from another controller's."}

  - interval: 1m
    input_series:
      - {series: 'flurm_raft_leader_changes_total{cluster="a", job="flurmctld", instance="c1"}', values: 0+1x40}
      - {series: 'flurm_raft_leader_changes_total{cluster="b", job="flurmctld", instance="c1"}', values: 0x20 1 2 3x17}
    alert_rule_test:
      - alertname: FlurmFrequentLeaderChanges
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, severity: warning}
            exp_annotations: {summary: "The leader of a keeps changing."}

  - interval: 1m
    input_series:
      - {series: 'flurm_raft_replication_lag_entries{cluster="a", job="flurmctld", instance="c1", peer="c2"}', values: 2000x40}
      - {series: 'flurm_raft_replication_lag_entries{cluster="b", job="flurmctld", instance="c1", peer="c2"}', values: 10x40}
    alert_rule_test:
      - {alertname: FlurmFollowerLagging, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmFollowerLagging
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, peer: c2, severity: warning}
            exp_annotations: {summary: "The controller c2 is more than 1000 log entries behind the leader."}

  - interval: 1m
    input_series:
      - {series: 'flurm_raft_apply_lag_entries{cluster="a", job="flurmctld", instance="c1"}', values: 2000x40}
      - {series: 'flurm_raft_apply_lag_entries{cluster="b", job="flurmctld", instance="c1"}', values: 10x40}
    alert_rule_test:
      - {alertname: FlurmApplyLagging, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmApplyLagging
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, severity: warning}
            exp_annotations: {summary: "c1 has more than 1000 committed entries to apply."}

  - interval: 1m
    input_series:
      - {series: 'flurm_raft_fsync_duration_seconds_bucket{cluster="a", job="flurmctld", instance="c1", le="0.25"}', values: 0x40}
      - {series: 'flurm_raft_fsync_duration_seconds_bucket{cluster="a", job="flurmctld", instance="c1", le="0.5"}', values: 0+60x40}
      - {series: 'flurm_raft_fsync_duration_seconds_bucket{cluster="a", job="flurmctld", instance="c1", le="+Inf"}', values: 0+60x40}
      - {series: 'flurm_raft_fsync_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="0.25"}', values: 0+60x40}
      - {series: 'flurm_raft_fsync_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="0.5"}', values: 0+60x40}
      - {series: 'flurm_raft_fsync_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="+Inf"}', values: 0+60x40}
    alert_rule_test:
      - {alertname: FlurmSlowLogSync, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmSlowLogSync
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, severity: warning}
            exp_annotations: {summary: "Syncs of the Raft log on c1 take more than 250 ms."}

  - interval: 1m
    input_series:
      - {series: 'flurm_rpc_duration_seconds_bucket{cluster="a", job="flurmctld", instance="c1", le="2.5", type="REQUEST_PING"}', values: 0x40}
      - {series: 'flurm_rpc_duration_seconds_bucket{cluster="a", job="flurmctld", instance="c1", le="5.0", type="REQUEST_PING"}', values: 0+60x40}
      - {series: 'flurm_rpc_duration_seconds_bucket{cluster="a", job="flurmctld", instance="c1", le="+Inf", type="REQUEST_PING"}', values: 0+60x40}
      - {series: 'flurm_rpc_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="2.5", type="REQUEST_PING"}', values: 0+60x40}
      - {series: 'flurm_rpc_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="5.0", type="REQUEST_PING"}', values: 0+60x40}
      - {series: 'flurm_rpc_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="+Inf", type="REQUEST_PING"}', values: 0+60x40}
      - {series: 'flurm_rpc_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="2.5", type="DBD_GET_JOBS_COND"}', values: 0x40}
      - {series: 'flurm_rpc_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="5.0", type="DBD_GET_JOBS_COND"}', values: 0+60x40}
      - {series: 'flurm_rpc_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="+Inf", type="DBD_GET_JOBS_COND"}', values: 0+60x40}
    alert_rule_test:
      - {alertname: FlurmSlowRequests, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmSlowRequests
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, instance: c1, severity: warning}
            exp_annotations: {summary: "Requests to c1 take more than 2.5 s."}

  - interval: 1m
    input_series:
      - {series: 'flurm_scheduler_pass_duration_seconds_bucket{cluster="a", job="flurmctld", instance="c1", le="10.0", pass="full"}', values: 0x40}
      - {series: 'flurm_scheduler_pass_duration_seconds_bucket{cluster="a", job="flurmctld", instance="c1", le="30.0", pass="full"}', values: 0+60x40}
      - {series: 'flurm_scheduler_pass_duration_seconds_bucket{cluster="a", job="flurmctld", instance="c1", le="+Inf", pass="full"}', values: 0+60x40}
      - {series: 'flurm_scheduler_pass_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="10.0", pass="full"}', values: 0+60x40}
      - {series: 'flurm_scheduler_pass_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="30.0", pass="full"}', values: 0+60x40}
      - {series: 'flurm_scheduler_pass_duration_seconds_bucket{cluster="b", job="flurmctld", instance="c1", le="+Inf", pass="full"}', values: 0+60x40}
    alert_rule_test:
      - {alertname: FlurmSlowScheduler, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmSlowScheduler
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, severity: warning}
            exp_annotations: {summary: "Scheduling passes of a take more than 10 s."}

  - interval: 1m
    input_series:
      - {series: 'flurm_apply_panics_total{cluster="a", job="flurmctld", instance="c1"}', values: 0x24 1x15}
      - {series: 'flurm_apply_panics_total{cluster="a", job="flurmctld", instance="c2"}', values: 1x40}
      - {series: 'flurm_apply_stalled{cluster="a", job="flurmctld", instance="c2"}', values: 0x40}
      - {series: 'flurm_apply_stalled{cluster="a", job="flurmctld", instance="c3"}', values: 1x40}
    alert_rule_test:
      - alertname: FlurmApplyPanicked
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, severity: critical}
            exp_annotations: {summary: "c1 panicked while applying a log entry."}
          - exp_labels: {cluster: a, job: flurmctld, instance: c3, severity: critical}
            exp_annotations: {summary: "c3 panicked while applying a log entry."}

  - interval: 1m
    input_series:
      - {series: 'flurm_scheduler_failures_total{cluster="a", job="flurmctld", instance="c1"}', values: 0x24 1x15}
      - {series: 'flurm_scheduler_failures_total{cluster="b", job="flurmctld", instance="c1"}', values: 1x40}
    alert_rule_test:
      - alertname: FlurmSchedulerFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, severity: critical}
            exp_annotations: {summary: "The scheduler on c1 had an internal error."}

  - interval: 1m
    input_series:
      - {series: 'flurm_job_launch_failures_total{cluster="a", job="flurmctld", instance="c1"}', values: 0+1x40}
      - {series: 'flurm_job_launch_failures_total{cluster="b", job="flurmctld", instance="c1"}', values: 0x24 1x15}
    alert_rule_test:
      - alertname: FlurmLaunchesFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, severity: warning}
            exp_annotations: {summary: "Nodes of a refuse to launch jobs."}

  - interval: 1m
    input_series:
      - {series: 'flurm_raft_is_leader{cluster="a", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'flurm_job_records{cluster="a", job="flurmctld", instance="c1"}', values: 95x40}
      - {series: 'flurm_job_records_limit{cluster="a", job="flurmctld", instance="c1"}', values: 100x40}
      - {series: 'flurm_raft_is_leader{cluster="b", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'flurm_job_records{cluster="b", job="flurmctld", instance="c1"}', values: 85x40}
      - {series: 'flurm_job_records_limit{cluster="b", job="flurmctld", instance="c1"}', values: 100x40}
    alert_rule_test:
      - {alertname: FlurmJobRecordsNearLimit, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmJobRecordsNearLimit
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, severity: warning}
            exp_annotations: {summary: "a has reached 90% of MaxJobCount."}

  - interval: 1m
    input_series:
      - {series: 'flurm_raft_is_leader{cluster="a", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'flurm_accounting_backlog_records{cluster="a", job="flurmctld", instance="c1", queue="storage"}', values: 1+1x40}
      - {series: 'flurm_accounting_stored_records_total{cluster="a", job="flurmctld", instance="c1", queue="storage"}', values: 7x40}
      - {series: 'flurm_raft_is_leader{cluster="b", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'flurm_accounting_backlog_records{cluster="b", job="flurmctld", instance="c1", queue="storage"}', values: 50x40}
      - {series: 'flurm_accounting_stored_records_total{cluster="b", job="flurmctld", instance="c1", queue="storage"}', values: 0+9x40}
      - {series: 'flurm_raft_is_leader{cluster="idle", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'flurm_accounting_backlog_records{cluster="idle", job="flurmctld", instance="c1", queue="storage"}', values: 0x40}
      - {series: 'flurm_accounting_stored_records_total{cluster="idle", job="flurmctld", instance="c1", queue="storage"}', values: 7x40}
    alert_rule_test:
      - {alertname: FlurmAccountingStalled, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmAccountingStalled
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, queue: storage, severity: warning}
            exp_annotations: {summary: "a has stored no storage records for 10 minutes."}

  - interval: 1m
    input_series:
      - {series: 'flurm_raft_is_leader{cluster="a", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'flurm_accounting_backlog_records{cluster="a", job="flurmctld", instance="c1", queue="storage"}', values: 60x40}
      - {series: 'flurm_accounting_backlog_limit_records{cluster="a", job="flurmctld", instance="c1", queue="storage"}', values: 100x40}
      - {series: 'flurm_raft_is_leader{cluster="b", job="flurmctld", instance="c1"}', values: 1x40}
      - {series: 'flurm_accounting_backlog_records{cluster="b", job="flurmctld", instance="c1", queue="storage"}', values: 40x40}
      - {series: 'flurm_accounting_backlog_limit_records{cluster="b", job="flurmctld", instance="c1", queue="storage"}', values: 100x40}
    alert_rule_test:
      - {alertname: FlurmAccountingBacklogHigh, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmAccountingBacklogHigh
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, queue: storage, severity: critical}
            exp_annotations: {summary: "The storage backlog of a has reached half of MaxDBDMsgs."}

  - interval: 1m
    input_series:
      - {series: 'flurm_accounting_discarded_records_total{cluster="a", job="flurmctld", instance="c1", queue="storage"}', values: 0x24 5x15}
      - {series: 'flurm_accounting_discarded_records_total{cluster="b", job="flurmctld", instance="c1", queue="storage"}', values: 5x40}
      - {series: 'flurm_accounting_discarded_records_total{cluster="b", job="flurmctld", instance="restarted", queue="storage"}', values: 5x22 0 5x16}
    alert_rule_test:
      - alertname: FlurmAccountingRecordsLost
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, queue: storage, severity: critical}
            exp_annotations: {summary: "a has discarded storage records."}

  - interval: 1m
    input_series:
      - {series: 'flurm_accounting_store_up{cluster="a", job="flurmctld", instance="c1"}', values: 0x40}
      - {series: 'flurm_accounting_store_up{cluster="b", job="flurmctld", instance="c1"}', values: 1x40}
    alert_rule_test:
      - {alertname: FlurmAccountingStoreDown, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmAccountingStoreDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmctld, instance: c1, severity: warning}
            exp_annotations: {summary: "The embedded accounting store of c1 is not working."}

  - interval: 1m
    input_series:
      - {series: 'flurm_accounting_store_up{cluster="a", job="flurmctld", instance="c1"}', values: 0x40}
      - {series: 'flurm_accounting_store_up{cluster="b", job="flurmctld", instance="c1"}', values: 0x40}
      - {series: 'flurm_accounting_store_up{cluster="b", job="flurmctld", instance="c2"}', values: 1x40}
    alert_rule_test:
      - {alertname: FlurmNoAccountingStore, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmNoAccountingStore
        eval_time: 5m
        exp_alerts:
          - exp_labels: {cluster: a, severity: critical}
            exp_annotations: {summary: "No controller of a has a healthy accounting store."}

  - interval: 1m
    input_series:
      - {series: 'up{cluster="a", job="flurmdbd", instance="d1"}', values: 0x40}
      - {series: 'up{cluster="b", job="flurmdbd", instance="d1"}', values: 1x40}
    alert_rule_test:
      - {alertname: FlurmDbdDown, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmDbdDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmdbd, instance: d1, severity: warning}
            exp_annotations: {summary: "The accounting daemon d1 cannot be scraped."}

  - interval: 1m
    input_series:
      - {series: 'flurm_dbd_failures_total{cluster="a", job="flurmdbd", instance="d1", operation="transaction"}', values: 0+1x40}
      - {series: 'flurm_dbd_failures_total{cluster="b", job="flurmdbd", instance="d1", operation="transaction"}', values: 3x40}
    alert_rule_test:
      - {alertname: FlurmDbdFailing, eval_time: 0m, exp_alerts: []}
      - alertname: FlurmDbdFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: a, job: flurmdbd, instance: d1, operation: transaction, severity: warning}
            exp_annotations: {summary: "d1 has repeated transaction failures."}
