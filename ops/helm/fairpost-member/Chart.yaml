apiVersion: v2
name: fairpost-member
description: One member of a Fairpost cluster. Each member belongs in another owner's Kubernetes.
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.29.0-0"
annotations:
  licenses: MIT OR Apache-2.0
