apiVersion: v2
name: fairpost-gateway
description: The Fairpost mail gateway, for a provider that runs Postfix.
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.29.0-0"
annotations:
  licenses: MIT OR Apache-2.0
