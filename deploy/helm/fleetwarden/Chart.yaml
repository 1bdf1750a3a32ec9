apiVersion: v2
name: fleetwarden
description: A control plane that restarts, scales, deploys and rolls back workloads under policy
type: application
version: 0.7.0-dev0
appVersion: "0.7.0.dev0"
kubeVersion: ">=1.26.0-0"
