# Build the image from deploy/Containerfile and push it to your registry.
image:
  repository: ""  # required
  tag: dev
  pullPolicy: IfNotPresent
imagePullSecrets: []

rbac:
  # observe: read-only roles, and every action is a dry run. act: the plane may also patch workloads.
  mode: observe
  namespaces: []      # default: the release's namespace
  clusterWide: false  # one ClusterRole instead of a Role per namespace
  # With mode act, a ClusterRole to read nodes, so that no pod is stopped without a node for its successor. Recommended.
  # It is off by default, since an administrator of only a namespace could not install it.
  readNodes: false
  # With mode act, read Secrets, so that their values are masked in the logs of the pods that use them.
  # Without it, those logs are withheld from messages and incidents.
  readSecrets: false

# scale: autoscale each workload that has the annotation fleetwarden/autoscale. This adds a rule to the policy, and
# a selector for annotated workloads to a fleet that has none. Until rbac.mode is act, the actions are dry runs.
auto: ""

# The contents of fleet.yml, policy.yml and so on, as text (--set-file config.fleet=fleet.yml) or as YAML.
# A change is loaded without a restart once the kubelet has updated the volume.
config:
  fleet: null    # default: no services
  policy: null   # default: every action needs approval
  signals: null
  events: null
  playbooks: null
  notify: null   # stored in a Secret; the others are in a ConfigMap
  sso: null      # single sign-on; its provider needs sso.clientSecret and settings.FLEET_PUBLIC_URL

# See docs/reference/settings.md. Put secret ones in a Secret and list it under envFrom.
settings:
  FLEET_RECONCILER: true
  FLEET_RECONCILER_INTERVAL: 10
  FLEET_AUTOSCALER: true
  FLEET_AUTOSCALER_INTERVAL: 15
envFrom: []

replicas: 1           # more than 1 needs postgresql.urlSecret
shards: 12            # on PostgreSQL, the replicas divide the services; with 1, one leads and the others stand by
adminTokenSecret: ""  # Secret with the key `token`; default: generated. Set it under Argo CD, which would regenerate it.
postgresql:
  urlSecret: ""       # Secret with the key `url`; default: SQLite on a volume
sso:
  clientSecret: ""    # Secret with the key `client-secret`
persistence:          # the volume for SQLite; `helm uninstall` keeps it
  size: 2Gi
  storageClass: null

# By default the API listens on the pod's loopback address, for kubectl exec and kubectl port-forward.
# Either setting exposes it through a Service on port 8800.
http:
  tlsSecret: ""       # Secret of type kubernetes.io/tls
  trustedProxies: []  # addresses or networks of an ingress controller that terminates TLS

resources:
  requests: {cpu: 100m, memory: 256Mi}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
podAnnotations: {}
nodeSelector: {}
tolerations: []
affinity: {}
extraVolumes: []
extraVolumeMounts: []
