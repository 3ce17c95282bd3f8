# An example of Prometheus's configuration for FLURM. Replace the targets and the cluster's name.
# alerts.yml and the Grafana dashboard rely on the job names and on the `cluster` label.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Every controller, on SlurmctldPort.
  - job_name: flurmctld
    metrics_path: /metrics/flurm
    # With PrivateData or MetricsAuthUsers, add this here and to the job `slurm`:
    # authorization:
    #   credentials_file: /etc/prometheus/flurm.jwt
    static_configs:
      - targets: ["ctl1:6817", "ctl2:6817", "ctl3:6817"]
        labels: {cluster: example}

  # Slurm's metrics. Only the leader reports them.
  - job_name: slurm
    metrics_path: /metrics/jobs
    params: {standby: [empty]}
    static_configs:
      - targets: ["ctl1:6817", "ctl2:6817", "ctl3:6817"]
        labels: {cluster: example}

  # The nodes, on SlurmdPort.
  - job_name: flurmd
    metrics_path: /metrics/flurm
    static_configs:
      - targets: ["node1:6818", "node2:6818"]
        labels: {cluster: example}

  # Only with flurmdbd, on DbdPort. It needs Parameters=metrics in slurmdbd.conf.
  - job_name: flurmdbd
    metrics_path: /metrics/flurm
    static_configs:
      - targets: ["dbd1:6819"]
        labels: {cluster: example}
