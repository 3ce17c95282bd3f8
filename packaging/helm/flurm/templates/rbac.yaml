apiVersion: v1
kind: ServiceAccount
metadata:
  name: flurm-operator
  labels: {{- include "flurm.labels" . | nindent 4 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: flurm-operator
  labels: {{- include "flurm.labels" . | nindent 4 }}
rules:
  - apiGroups: [flurm.dev]
    resources: [flurmclusters]
    verbs: [get, list, watch]
  # Patching sets the finalizer.
  - apiGroups: [flurm.dev]
    resources: [nodesets]
    verbs: [get, list, watch, patch]
  - apiGroups: [flurm.dev]
    resources: [flurmclusters/status, nodesets/status]
    verbs: [patch]
  - apiGroups: [""]
    resources: [pods]
    verbs: [list, watch, create, patch, delete]
  # Secrets cannot be listed, and volumes cannot be deleted.
  - apiGroups: [""]
    resources: [secrets, configmaps, services]
    verbs: [get, create, patch]
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch]
  - apiGroups: [apps]
    resources: [deployments]
    verbs: [get, create, patch, delete]
  - apiGroups: [batch]
    resources: [cronjobs]
    verbs: [get, create, patch, delete]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, create, patch]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [create, patch]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [flurm-operator]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: flurm-operator
  labels: {{- include "flurm.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: flurm-operator}
subjects:
  - {kind: ServiceAccount, name: flurm-operator, namespace: {{ .Release.Namespace | quote }}}
---
# For cordons and the out-of-service taint.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: flurm-operator-{{ .Release.Namespace }}
  labels: {{- include "flurm.labels" . | nindent 4 }}
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: flurm-operator-{{ .Release.Namespace }}
  labels: {{- include "flurm.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: flurm-operator-{{ .Release.Namespace }}
subjects:
  - {kind: ServiceAccount, name: flurm-operator, namespace: {{ .Release.Namespace | quote }}}
