{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "concord.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7101 }]
      from:
        # The nodes, the backup job and the gateway.
        - podSelector:
            matchLabels:
              {{- include "concord.labels" . | nindent 14 }}
        # Nodes that were started from the manifest of release 0.3.0 have only this label.
        - podSelector:
            matchLabels:
              {{- include "concord.selector" . | nindent 14 }}
        {{- with .Values.networkPolicy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- /* A rule with an empty `from` would allow every source. */}}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{ port: 7180 }]
      from:
        {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
