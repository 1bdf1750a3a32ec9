apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels: {{- include "fleetwarden.labels" . | nindent 4 }}
{{- $rbac := .Values.rbac }}
{{- if and $rbac.clusterWide $rbac.namespaces }}
{{- fail "set either rbac.clusterWide or rbac.namespaces" }}
{{- end }}
{{- $kind := ternary "ClusterRole" "Role" $rbac.clusterWide }}
{{- $name := printf "%s.%s" .Release.Name .Release.Namespace }}
{{- range $rbac.namespaces | default (list .Release.Namespace) | uniq }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}
metadata:
  name: {{ $name }}
  {{- if not $rbac.clusterWide }}
  namespace: {{ . | quote }}
  {{- end }}
  labels: {{- include "fleetwarden.labels" $ | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [pods], verbs: [list, watch]}
  - {apiGroups: [autoscaling], resources: [horizontalpodautoscalers], verbs: [get, list, watch]}
  - {apiGroups: [keda.sh], resources: [scaledobjects], verbs: [get, list, watch]}
  - {apiGroups: [policy], resources: [poddisruptionbudgets], verbs: [list, watch]}
  - {apiGroups: [metrics.k8s.io], resources: [pods], verbs: [list]}
  {{- if eq $rbac.mode "act" }}
  - {apiGroups: [apps], resources: [deployments, statefulsets], verbs: [patch]}
  # A rollback restores an earlier pod template.
  - {apiGroups: [apps], resources: [replicasets, controllerrevisions], verbs: [list]}
  # Evidence, captured before a restart or rollout.
  - {apiGroups: [""], resources: [pods/log], verbs: [get]}
  {{- if $rbac.readSecrets }}
  # The values of a pod's Secrets are masked in that evidence.
  - {apiGroups: [""], resources: [secrets], verbs: [get]}
  {{- end }}
  # A failed pod blocks the rollback of a StatefulSet until it is deleted.
  - {apiGroups: [""], resources: [pods], verbs: [delete]}
  # A scale-down marks the idle pods with a deletion cost.
  - {apiGroups: [""], resources: [pods], verbs: [patch]}
  # The repair of a pod that stays unready.
  - {apiGroups: [""], resources: [pods/eviction], verbs: [create]}
  # The plane records its actions as Events, and incidents quote the warnings of a failing pod.
  - {apiGroups: [""], resources: [events], verbs: [create, list]}
  {{- if $rbac.clusterWide }}
  # No pod is evicted from a cordoned node, or updated without a node for its successor.
  - {apiGroups: [""], resources: [nodes], verbs: [get, list]}
  {{- end }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: {{ $kind }}Binding
metadata:
  name: {{ $name }}
  {{- if not $rbac.clusterWide }}
  namespace: {{ . | quote }}
  {{- end }}
  labels: {{- include "fleetwarden.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: {{ $kind }}, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $.Release.Name }}, namespace: {{ $.Release.Namespace }}}
{{- end }}
{{- if and $rbac.readNodes (eq $rbac.mode "act") (not $rbac.clusterWide) }}
---
# No pod is evicted from a cordoned node, or updated without a node for its successor.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $name }}.nodes
  labels: {{- include "fleetwarden.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get, list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $name }}.nodes
  labels: {{- include "fleetwarden.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}.nodes}
subjects:
  - {kind: ServiceAccount, name: {{ .Release.Name }}, namespace: {{ .Release.Namespace }}}
{{- end }}
