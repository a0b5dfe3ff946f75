apiVersion: v2
name: concord
description: Coordination service with distributed locks, job queues, a coherent cache and file storage
type: application
version: 0.1.0
# The disruption budget's unhealthyPodEvictionPolicy needs 1.27.
kubeVersion: ">=1.27.0-0"
