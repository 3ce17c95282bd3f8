{{- define "flurm.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "flurm.selector" -}}
app.kubernetes.io/name: flurm-operator
{{- end }}

{{- define "flurm.labels" -}}
{{ include "flurm.selector" . }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
{{- end }}
