{{- $files := dict "fleet" "version: 1\nservices: []\n" "policy" "version: 1\n" }}
{{- range $name, $content := omit .Values.config "notify" }}
{{- if $content }}{{ $_ := set $files $name $content }}{{ end }}
{{- end }}
{{- if .Values.auto }}
{{- range $name := list "fleet" "policy" }}
{{- $content := get $files $name }}
{{- $parsed := ternary $content (toYaml $content) (kindIs "string" $content) | fromYaml }}
{{- if $parsed.Error }}{{ fail (printf "config.%s is not valid YAML: %s" $name $parsed.Error) }}{{ end }}
{{- $_ := set $files $name $parsed }}
{{- end }}
{{- $rule := fromYaml `{kind: scale_service, source: autoscaler, target: "*", tier: auto, rate_limit: {max: 720, window_s: 1h}, blast_radius: {max_targets: 100000, window_s: 1h}}` }}
{{- $_ := set $files.policy "rules" (append ($files.policy.rules | default list) $rule) }}
{{- if not $files.fleet.discover }}
{{- $selector := dict "from" "kubernetes" "selector" "fleetwarden/*" }}
{{- if not .Values.rbac.clusterWide }}
{{- $_ := set $selector "namespace" (.Values.rbac.namespaces | default (list .Release.Namespace) | uniq | join ",") }}
{{- end }}
{{- $_ := set $files.fleet "discover" (list $selector) }}
{{- end }}
{{- end }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fleetwarden.labels" . | nindent 4 }}
data:
  {{- range $name, $content := $files }}
  {{ $name }}.yml: {{ ternary $content (toYaml $content) (kindIs "string" $content) | quote }}
  {{- end }}
