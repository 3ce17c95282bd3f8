# The image that `ci/image` builds. It runs the operator, and by default the example cluster.
image:
  repository: flurm
  # By default the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets for the registry.
  pullSecrets: []

operator:
  # The DNS domain of the Kubernetes cluster.
  clusterDomain: cluster.local
  # A filter in the syntax of RUST_LOG.
  logLevel: info
  resources:
    requests: {cpu: 50m, memory: 64Mi}
  nodeSelector: {}
  tolerations: []

# Admits to the clusters' pods only each other and the operator, and SSH to login pods.
networkPolicy:
  enabled: true
  # Further ingress rules, such as one for Prometheus or for the dashboard's proxy.
  ingress: []

# An example cluster. `helm uninstall` keeps it; delete it with kubectl first.
cluster:
  enabled: false
  name: lab
  # The spec of the FlurmCluster (`kubectl explain flurmcluster.spec`).
  spec:
    controllers:
      replicas: 3
      # Lets it run on fewer than three machines. Use Required in production.
      antiAffinity: Preferred
    login:
      replicas: 1
  # The specs of its NodeSets by name (`kubectl explain nodeset.spec`). Set `replicas` to null
  # where an autoscaler owns it.
  nodeSets:
    cpu:
      replicas: 2
      cpus: 1
      memoryMiB: 1024
