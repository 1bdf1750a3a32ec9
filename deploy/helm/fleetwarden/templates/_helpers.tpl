{{- define "fleetwarden.labels" -}}
app.kubernetes.io/name: fleetwarden
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* A probe of .path. The kubelet can connect only where TLS is on and no proxy is required. */}}
{{- define "fleetwarden.probe" -}}
{{- if .http.tlsSecret -}}
httpGet: {path: {{ .path }}, port: http, scheme: HTTPS}
{{- else -}}
exec:
  command: [python, -S, -c, "import urllib.request; urllib.request.urlopen('http://127.0.0.1:8800{{ .path }}', timeout=8)"]
{{- end }}
timeoutSeconds: 10
{{- end }}
