{{- if .Values.cluster.enabled }}
{{- $pull := dict "pod" (dict "imagePullPolicy" .Values.image.pullPolicy "imagePullSecrets" .Values.image.pullSecrets) }}
{{- $spec := merge (deepCopy .Values.cluster.spec) (dict "image" (include "flurm.image" .) "controllers" dict) }}
{{- range list $spec.controllers $spec.login $spec.backup (dig "accounting" "postgres" nil $spec) }}
{{- if kindIs "map" . }}{{ $_ := merge . (deepCopy $pull) }}{{ end }}
{{- end }}
apiVersion: flurm.dev/v1alpha1
kind: FlurmCluster
metadata:
  name: {{ quote .Values.cluster.name }}
  annotations:
    # Workers can be removed only while the operator runs.
    helm.sh/resource-policy: keep
spec: {{- toYaml $spec | nindent 2 }}
{{- range $name, $nodeSet := .Values.cluster.nodeSets }}
---
apiVersion: flurm.dev/v1alpha1
kind: NodeSet
metadata:
  name: {{ quote $name }}
  annotations:
    helm.sh/resource-policy: keep
spec: {{- merge (deepCopy $nodeSet) (dict "cluster" $.Values.cluster.name) (deepCopy $pull) | toYaml | nindent 2 }}
{{- end }}
{{- end }}
