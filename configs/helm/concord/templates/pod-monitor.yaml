{{- if .Values.podMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "concord.labels" . | fromYaml | merge (dict) .Values.podMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "concord.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.podMonitor.interval }}
      # The labels that Concord's alerts and dashboard expect. Unlike its IP address, a pod's name survives restarts.
      relabelings:
        - { action: replace, targetLabel: job, replacement: concord }
        - { action: replace, targetLabel: cluster, replacement: {{ include "concord.metricsCluster" . }} }
        - { action: replace, targetLabel: node, sourceLabels: [__meta_kubernetes_pod_name] }
        - { action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name] }
{{- end }}
