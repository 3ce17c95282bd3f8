{{- if .Values.networkPolicy.enabled }}
# Slurm's protocol is not encrypted and many replies are unsigned, so only the clusters' own pods may use it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: flurm
  labels: {{- include "flurm.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/managed-by: flurm-operator}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/managed-by: flurm-operator}
        - podSelector:
            matchLabels: {{- include "flurm.selector" . | nindent 14 }}
    {{- with .Values.networkPolicy.ingress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: flurm-login
  labels: {{- include "flurm.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/managed-by: flurm-operator, app.kubernetes.io/component: login}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 22, protocol: TCP}]
{{- end }}
