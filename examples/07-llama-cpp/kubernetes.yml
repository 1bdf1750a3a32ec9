# A llama.cpp server that the plane scales. It has no `replicas`, so that applying it again does not reset the count.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: llama
  annotations:
    fleetwarden/autoscale: "1-3 requests=2"
spec:
  selector: {matchLabels: {app: llama}}
  template:
    metadata: {labels: {app: llama}}
    spec:
      containers:
        - name: llama
          image: ghcr.io/ggml-org/llama.cpp:server
          args: [--model, /models/model.gguf, --host, 0.0.0.0, --port, "8080", --metrics, --parallel, "2", --threads, "1"]
          ports: [{name: http, containerPort: 8080}]
          startupProbe: {httpGet: {path: /health, port: http}, periodSeconds: 2, failureThreshold: 300}
          readinessProbe: {httpGet: {path: /health, port: http}, timeoutSeconds: 5}
          volumeMounts: [{name: models, mountPath: /models, readOnly: true}]
      volumes:
        - {name: models, persistentVolumeClaim: {claimName: models, readOnly: true}}
---
apiVersion: v1
kind: Service
metadata: {name: llama}
spec:
  selector: {app: llama}
  ports: [{name: http, port: 8080}]
