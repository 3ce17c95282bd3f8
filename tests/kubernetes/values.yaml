# The chart's example cluster, with a directory that the login pod and the workers share.
image: {repository: localhost/flurm, tag: "1", pullPolicy: Never}
cluster:
  enabled: true
  spec:
    login:
      pod: &shared
        volumes: [{mountPath: /shared, hostPath: "@SHARED@"}]
  nodeSets:
    cpu:
      pod: *shared
