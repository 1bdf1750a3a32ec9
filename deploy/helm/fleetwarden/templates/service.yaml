{{- if or .Values.http.tlsSecret .Values.http.trustedProxies }}
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fleetwarden.labels" . | nindent 4 }}
spec:
  selector: {{- include "fleetwarden.labels" . | nindent 4 }}
  ports:
    - {name: http, port: 8800, targetPort: http}
{{- end }}
