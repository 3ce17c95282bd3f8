apiVersion: apps/v1
kind: Deployment
metadata:
  name: flurm-operator
  labels: {{- include "flurm.labels" . | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- include "flurm.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "flurm.labels" . | nindent 8 }}
    spec:
      serviceAccountName: flurm-operator
      enableServiceLinks: false
      nodeSelector: {{ toJson .Values.operator.nodeSelector }}
      tolerations: {{ toJson .Values.operator.tolerations }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      # The clusters accept its requests because it runs as SlurmUser.
      securityContext:
        runAsNonRoot: true
        runAsUser: 64030
        runAsGroup: 64030
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: operator
          image: {{ include "flurm.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [/usr/bin/tini, --, /usr/bin/flurm-operator, run]
          args: [--cluster-domain, {{ quote .Values.operator.clusterDomain }}]
          env:
            - {name: RUST_LOG, value: {{ quote .Values.operator.logLevel }}}
          ports:
            - {name: metrics, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
          resources: {{ toJson .Values.operator.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        # In memory, because it holds copies of the keys.
        - name: tmp
          emptyDir: {medium: Memory}
---
apiVersion: v1
kind: Service
metadata:
  name: flurm-operator
  labels: {{- include "flurm.labels" . | nindent 4 }}
  annotations:
    prometheus.io/scrape: "true"
    prometheus.io/port: "8080"
spec:
  clusterIP: None
  selector: {{- include "flurm.selector" . | nindent 4 }}
  ports:
    - {name: metrics, port: 8080}
