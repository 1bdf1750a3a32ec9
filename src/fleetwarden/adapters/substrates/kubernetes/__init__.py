"""The Kubernetes substrate: Deployments and StatefulSets."""
