apiVersion: v2
name: tollgate
description: Rate limiting, authorization and an edge proxy for APIs
type: application
version: 0.2.0
appVersion: 0.2.0
# Native sidecars, for the agent.
kubeVersion: ">=1.29.0-0"
keywords: [rate-limiting, authorization, envoy, api-gateway]
annotations: {artifacthub.io/license: Apache-2.0}
