{{- define "fleetwarden.labels" -}}
app.kubernetes.io/name: fleetwarden
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* A probe of .path. Without TLS the plane refuses connections from the kubelet. */}}
{{- define "fleetwarden.probe" -}}
{{- if .http.tlsSecret -}}
httpGet: {path: {{ .path }}, port: http, scheme: HTTPS}
{{- else -}}
exec:
  command: [python, -S, -c, "import urllib.request; urllib.request.urlopen('http://127.0.0.1:8800{{ .path }}', timeout=8)"]
{{- end }}
timeoutSeconds: 10
{{- end }}
