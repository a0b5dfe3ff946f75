{{- if .Values.alerts.enabled }}
{{- $cluster := include "concord.metricsCluster" . }}
{{- $matchers := printf `job="concord", cluster=%q` $cluster }}
{{- $groups := (.Files.Get "files/alerts.yml" | fromYaml).groups }}
{{- /* Limit the rules to this release. Otherwise each release would also raise the alerts of all others. */}}
{{- range $groups }}
  {{- range .rules }}
    {{- $_ := set . "expr" (replace `job="concord"` $matchers .expr) }}
  {{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "concord.labels" . | fromYaml | merge (dict) .Values.alerts.labels | toYaml | nindent 4 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
    # A pod that does not exist or is pending is no scrape target, so the rules that test `up` cannot report it.
    - name: concord-pods
      rules:
        - alert: ConcordPodMissing
          expr: (count(up{ {{- $matchers -}} }) or vector(0)) < {{ .Values.replicaCount }}
          for: 5m
          labels: { severity: critical, cluster: {{ $cluster }} }
          annotations:
            summary: Prometheus finds only {{ "{{ $value }}" }} of the {{ .Values.replicaCount }} pods of {{ $cluster }}
            description: >-
              Run kubectl describe pods -n {{ .Release.Namespace }} -l app={{ .Release.Name }} to see why a pod
              does not start. If all pods run, check that Prometheus selects the PodMonitor.
{{- end }}
