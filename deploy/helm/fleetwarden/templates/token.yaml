{{- /* A token that the plane generates itself would be printed to the pod's log. */}}
{{- if not .Values.adminTokenSecret }}
{{- $name := printf "%s-admin" .Release.Name }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fleetwarden.labels" . | nindent 4 }}
data:
  token: {{ lookup "v1" "Secret" .Release.Namespace $name | dig "data" "token" (randAlphaNum 43 | b64enc) }}
{{- end }}
