apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fleetwarden.labels" . | nindent 4 }}
data:
  {{- $defaults := dict "fleet" "version: 1\nservices: []\n" "policy" "version: 1\n" }}
  {{- range $name := keys $defaults (omit .Values.config "notify") | uniq | sortAlpha }}
  {{- with get $.Values.config $name | default (get $defaults $name) }}
  {{ $name }}.yml: {{ ternary . (toYaml .) (kindIs "string" .) | quote }}
  {{- end }}
  {{- end }}
