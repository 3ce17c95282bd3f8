apiVersion: v2
name: flurm
description: The FLURM operator and, optionally, a small cluster with a login pod
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.33.0-0"
