{{- /* A target's URL is usually a credential. The Secret always exists, so that adding targets needs no new pod. */}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}-notify-yml
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fleetwarden.labels" . | nindent 4 }}
{{- with .Values.config.notify }}
data:
  notify.yml: {{ ternary . (toYaml .) (kindIs "string" .) | b64enc | quote }}
{{- end }}
