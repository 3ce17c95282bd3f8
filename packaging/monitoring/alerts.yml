# Prometheus alert rules for FLURM. docs/guide/monitoring.md gives a remedy for each.
groups:
  - name: flurm-availability
    rules:
      - alert: FlurmNoQuorum
        expr: max by (cluster) (flurm_raft_has_quorum or up{job="flurmctld"} * 0) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "No controller of {{ $labels.cluster }} has a quorum; requests are not served."

      - alert: FlurmControllerDown
        expr: up{job="flurmctld"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The controller {{ $labels.instance }} cannot be scraped."

      - alert: FlurmControllerIsolated
        expr: flurm_raft_has_quorum == 0 and on (cluster) max by (cluster) (flurm_raft_has_quorum) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The controller {{ $labels.instance }} does not reach the leader."

      - alert: FlurmDaemonNotReady
        expr: flurm_ready_check{check!="quorum"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} fails its {{ $labels.check }} check."

      - alert: FlurmNodesUnavailable
        expr: |
          sum by (cluster) (flurm_nodes{state=~"down|not_responding"}
            and on (cluster, instance) flurm_raft_is_leader == 1) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Nodes of {{ $labels.cluster }} are down or not responding."

      - alert: FlurmDiskSpaceLow
        expr: flurm_disk_available_bytes / flurm_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.directory }} directory of {{ $labels.instance }} has less than 10% free space."

  - name: flurm-raft
    rules:
      - alert: FlurmStateDiverged
        expr: flurm_raft_digest_mismatches > 0
        labels: {severity: critical}
        annotations:
          summary: "The state of {{ $labels.instance }} differs from another controller's."

      - alert: FlurmFrequentLeaderChanges
        expr: max by (cluster) (increase(flurm_raft_leader_changes_total[15m])) > 4
        labels: {severity: warning}
        annotations:
          summary: "The leader of {{ $labels.cluster }} keeps changing."

      - alert: FlurmFollowerLagging
        expr: flurm_raft_replication_lag_entries > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The controller {{ $labels.peer }} is more than 1000 log entries behind the leader."

      - alert: FlurmApplyLagging
        expr: flurm_raft_apply_lag_entries > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has more than 1000 committed entries to apply."

      - alert: FlurmSlowLogSync
        expr: histogram_quantile(0.99, rate(flurm_raft_fsync_duration_seconds_bucket[5m])) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Syncs of the Raft log on {{ $labels.instance }} take more than 250 ms."

  - name: flurm-jobs
    rules:
      - alert: FlurmSlowRequests
        expr: |
          histogram_quantile(0.99, sum by (cluster, instance, le) (
            rate(flurm_rpc_duration_seconds_bucket{job="flurmctld", type!~"DBD_.*"}[5m])
          )) > 2.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Requests to {{ $labels.instance }} take more than 2.5 s."

      - alert: FlurmSlowScheduler
        expr: |
          histogram_quantile(0.9, sum by (cluster, le) (
            rate(flurm_scheduler_pass_duration_seconds_bucket{pass="full"}[5m])
          )) > 10
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Scheduling passes of {{ $labels.cluster }} take more than 10 s."

      - alert: FlurmApplyPanicked
        expr: increase(flurm_apply_panics_total[15m]) > 0 or flurm_apply_stalled > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} panicked while applying a log entry."

      - alert: FlurmSchedulerFailing
        expr: increase(flurm_scheduler_failures_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "The scheduler on {{ $labels.instance }} had an internal error."

      - alert: FlurmLaunchesFailing
        expr: max by (cluster) (increase(flurm_job_launch_failures_total[15m])) > 3
        labels: {severity: warning}
        annotations:
          summary: "Nodes of {{ $labels.cluster }} refuse to launch jobs."

      - alert: FlurmJobRecordsNearLimit
        expr: |
          max by (cluster) (flurm_job_records / flurm_job_records_limit
            and on (cluster, instance) flurm_raft_is_leader == 1) > 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} has reached 90% of MaxJobCount."

  - name: flurm-accounting
    rules:
      - alert: FlurmAccountingStalled
        expr: |
          max by (cluster, queue) (flurm_accounting_backlog_records
            and on (cluster, instance) flurm_raft_is_leader == 1) > 0
          and max by (cluster, queue) (changes(flurm_accounting_stored_records_total[5m])) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} has stored no {{ $labels.queue }} records for 10 minutes."

      - alert: FlurmAccountingBacklogHigh
        expr: |
          max by (cluster, queue) (flurm_accounting_backlog_records / flurm_accounting_backlog_limit_records
            and on (cluster, instance) flurm_raft_is_leader == 1) > 0.5
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.queue }} backlog of {{ $labels.cluster }} has reached half of MaxDBDMsgs."

      - alert: FlurmAccountingRecordsLost
        expr: |
          max by (cluster, queue) (flurm_accounting_discarded_records_total)
          > max by (cluster, queue) (flurm_accounting_discarded_records_total offset 15m)
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has discarded {{ $labels.queue }} records."

      - alert: FlurmAccountingStoreDown
        expr: flurm_accounting_store_up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The embedded accounting store of {{ $labels.instance }} is not working."

      - alert: FlurmNoAccountingStore
        expr: max by (cluster) (flurm_accounting_store_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "No controller of {{ $labels.cluster }} has a healthy accounting store."

      - alert: FlurmDbdDown
        expr: up{job="flurmdbd"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The accounting daemon {{ $labels.instance }} cannot be scraped."

      - alert: FlurmDbdFailing
        expr: increase(flurm_dbd_failures_total[5m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has repeated {{ $labels.operation }} failures."
