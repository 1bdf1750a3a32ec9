{{- $postgresql := .Values.postgresql.urlSecret }}
{{- $http := .Values.http }}
{{- if and (gt (int .Values.replicas) 1) (not $postgresql) }}
{{- fail "several replicas cannot share SQLite: set postgresql.urlSecret, or replicas=1" }}
{{- end }}
{{- if and $http.tlsSecret $http.trustedProxies }}
{{- fail "set either http.tlsSecret or http.trustedProxies" }}
{{- end }}
{{- if hasKey .Values.settings "FLEET_AUTO" }}
{{- fail "settings.FLEET_AUTO has no effect in the chart: set auto=scale instead" }}
{{- end }}
{{- if and .Values.auto (not (has (lower (toString .Values.settings.FLEET_AUTOSCALER)) (list "true" "1" "yes" "on"))) }}
{{- fail "auto=scale needs settings.FLEET_AUTOSCALER: set it to true" }}
{{- end }}
{{- $env := dict "FLEET_CONFIG" "/etc/fleetwarden" "FLEET_DATA_DIR" "/var/lib/fleetwarden/data" "FLEET_HTTP_PORT" "8800" }}
{{- $secrets := dict "admin" (.Values.adminTokenSecret | default (printf "%s-admin" .Release.Name)) }}
{{- if $postgresql }}
{{- $_ := set $secrets "store" $postgresql }}
{{- $_ := set $env "FLEET_STORE_URL_FILE" "/secrets/store/url" }}
{{- $reconciles := has (lower (toString .Values.settings.FLEET_RECONCILER)) (list "true" "1" "yes" "on") }}
{{- $_ := set $env "FLEET_SHARDS" (ternary (toString .Values.shards) "1" $reconciles) }}
{{- else }}
{{- $_ := set $env "FLEET_HOST" .Release.Name }}
{{- end }}
{{- $env = merge $env (dict "FLEET_ADMIN_TOKEN_FILE" "/secrets/admin/token" "FLEET_TOKEN_FILE" "/secrets/admin/token") }}
{{- with (.Values.sso | default dict).clientSecret }}
{{- $_ := set $secrets "sso" . }}
{{- $_ := set $env "FLEET_OIDC_CLIENT_SECRET_FILE" "/secrets/sso/client-secret" }}
{{- end }}
{{- $sso := .Values.config.sso | default dict }}
{{- if kindIs "string" $sso }}{{ $sso = fromYaml $sso }}{{ end }}
{{- if and $sso.provider (not .Values.envFrom) (not (and (hasKey $secrets "sso") .Values.settings.FLEET_PUBLIC_URL)) }}
{{- fail "the provider in config.sso needs sso.clientSecret and settings.FLEET_PUBLIC_URL" }}
{{- end }}
{{- with $http.tlsSecret }}
{{- $_ := set $secrets "tls" . }}
{{- $env = merge $env (dict "FLEET_HTTP_HOST" "0.0.0.0" "FLEET_HTTP_TLS_CERT_FILE" "/secrets/tls/tls.crt" "FLEET_HTTP_TLS_KEY_FILE" "/secrets/tls/tls.key") }}
{{- end }}
{{- with $http.trustedProxies }}
{{- $env = merge $env (dict "FLEET_HTTP_HOST" "0.0.0.0" "FLEET_HTTP_PROXY" (join "," .)) }}
{{- end }}
{{- $_ := set $env "FLEET_ACTUATOR" (ternary "kubernetes" "dryrun" (eq .Values.rbac.mode "act")) }}
{{- range $name, $value := .Values.settings }}
{{- if hasKey $env $name }}
{{- fail (printf "settings.%s is set by the chart: remove it" $name) }}
{{- end }}
{{- $_ := set $env $name (ternary $value (toJson $value) (kindIs "string" $value)) }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fleetwarden.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  strategy:
    type: {{ if $postgresql }}RollingUpdate{{ else }}Recreate{{ end }}
  selector:
    matchLabels: {{- include "fleetwarden.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "fleetwarden.labels" . | nindent 8 }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      serviceAccountName: {{ .Release.Name }}
      enableServiceLinks: false  # a Service named fleet would inject FLEET_* variables
      terminationGracePeriodSeconds: 60
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $name := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" }}
      {{- with get $.Values $name }}
      {{ $name }}: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- end }}
      containers:
        - name: plane
          image: "{{ required "set image.repository to an image built from deploy/Containerfile" .Values.image.repository }}:{{ .Values.image.tag }}"
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          ports:
            - {name: http, containerPort: 8800}
          env:
            {{- range $name, $value := $env }}
            - {name: {{ $name }}, value: {{ $value | quote }}}
            {{- end }}
          envFrom: {{- toYaml .Values.envFrom | nindent 12 }}
          startupProbe: {{- include "fleetwarden.probe" (dict "http" $http "path" "/livez") | nindent 12 }}
            periodSeconds: 3
            failureThreshold: 100
          livenessProbe: {{- include "fleetwarden.probe" (dict "http" $http "path" "/livez") | nindent 12 }}
            periodSeconds: 30
          readinessProbe: {{- include "fleetwarden.probe" (dict "http" $http "path" "/readyz") | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: config, mountPath: /etc/fleetwarden, readOnly: true}
            - {name: data, mountPath: /var/lib/fleetwarden}
            - {name: tmp, mountPath: /tmp}
            {{- range $name, $_ := $secrets }}
            - {name: {{ $name }}, mountPath: /secrets/{{ $name }}, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          projected:
            defaultMode: 0440
            sources:
              - configMap: {name: {{ .Release.Name }}}
              - secret: {name: {{ .Release.Name }}-notify-yml}
        - {name: tmp, emptyDir: {}}
        {{- if $postgresql }}
        - {name: data, emptyDir: {}}
        {{- else }}
        - {name: data, persistentVolumeClaim: {claimName: {{ .Release.Name }}}}
        {{- end }}
        {{- range $name, $secret := $secrets }}
        - {name: {{ $name }}, secret: {secretName: {{ $secret }}, defaultMode: 0440}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
