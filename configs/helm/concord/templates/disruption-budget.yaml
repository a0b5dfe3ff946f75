# Evict one node at a time, and only while all other nodes are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # A pod that is not ready can still be a needed voter, and without a quorum no pod is ready. AlwaysAllow would then
  # let a drain evict them all.
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      {{- include "concord.selector" . | nindent 6 }}
