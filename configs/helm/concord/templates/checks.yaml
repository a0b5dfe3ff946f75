{{- /* Rejects the mistakes that values.schema.json cannot detect or explain. Renders nothing. */ -}}
{{- $name := .Release.Name }}
{{- $count := int .Values.replicaCount }}

{{- /* A node ID has at most 32 characters, and a pod that rejoins needs room for a suffix such as -63-r10. */}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,24}$" $name) }}
  {{- fail (printf "the release name %s cannot name Services and nodes: use at most 25 lowercase letters, digits and hyphens, starting with a letter" $name) }}
{{- end }}
{{- if has $count (list 1 2) }}
  {{- fail (printf "replicaCount must be at least 3, or 0 to stop the cluster, got %d: a cluster has three initial members" $count) }}
{{- end }}
{{- if hasKey .Values.podLabels "app" }}
  {{- fail "podLabels cannot set the label app, which selects the pods: use another label" }}
{{- end }}
{{- if and .Values.alerts.enabled (not .Values.podMonitor.enabled) }}
  {{- fail "alerts.enabled needs podMonitor.enabled, because the alert rules select the labels that the PodMonitor adds" }}
{{- end }}
{{- if and .Values.networkPolicy.enabled .Values.podMonitor.enabled (not .Values.networkPolicy.monitoring) }}
  {{- fail "the NetworkPolicy would block the PodMonitor's scrapes: list your Prometheus in networkPolicy.monitoring" }}
{{- end }}
{{- if and .Values.backup.enabled (not .Values.backup.existingSecret) }}
  {{- fail "backup.enabled needs backup.existingSecret: the name of a Secret whose key `secret` is the secret that `concord user nightly backup` prints" }}
{{- end }}
{{- if and .Values.backup.enabled (not .Values.backup.existingClaim) }}
  {{- fail "backup.enabled needs backup.existingClaim: the name of the PersistentVolumeClaim for the backups" }}
{{- end }}
{{- if (.Values.gateway).enabled }}
  {{- $secret := .Values.gateway.tlsSecret }}
  {{- if eq (empty $secret) (empty .Values.gateway.insecure) }}
    {{- fail "gateway.enabled needs exactly one of gateway.tlsSecret (the name of a Secret with tls.crt and tls.key) and gateway.insecure=true (plain HTTP)" }}
  {{- end }}
  {{- if and $secret (has $secret (list .Values.tls.existingSecret (printf "%s-node" $name) (printf "%s-ca" $name))) }}
    {{- fail (printf "gateway.tlsSecret cannot be %s, whose key has full access to the cluster: give the gateway its own certificate" $secret) }}
  {{- end }}
{{- end }}

{{- /* A removed node exits, so a ready pod is a member. `lookup` finds nothing without an API server. */}}
{{- if gt $count 0 }}
  {{- $current := lookup "apps/v1" "StatefulSet" .Release.Namespace $name | dig "spec" "replicas" 0 | int }}
  {{- range untilStep $count (int (max $count $current)) 1 }}
    {{- $pod := printf "%s-%d" $name . }}
    {{- range lookup "v1" "Pod" $.Release.Namespace $pod | dig "status" "conditions" list }}
      {{- if and (eq .type "Ready") (eq .status "True") }}
        {{- fail (printf "cannot lower replicaCount to %d, because the pod %s is still a member of the cluster. Nothing was changed. First remove its node with `concord remove`: see \"Scaling down\" in node/docs/containers.md" $count $pod) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
