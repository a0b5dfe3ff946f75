{{/* The selector of the nodes' pods. It is immutable, and must stay equal to that of release 0.3.0's manifest. */}}
{{- define "concord.selector" -}}
app: {{ .Release.Name | quote }}
{{- end }}

{{- define "concord.labels" -}}
app.kubernetes.io/name: concord
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Without the label `app`, so that no selector of the nodes matches the gateway's pods. */}}
{{- define "concord.gatewayLabels" -}}
{{ include "concord.labels" . }}
app.kubernetes.io/component: gateway
{{- end }}

{{/* The `cluster` label of the release's metrics. */}}
{{- define "concord.metricsCluster" -}}
{{ .Release.Namespace }}/{{ .Release.Name }}
{{- end }}

{{/* The domain of the namespace's Services. Kubernetes inserts the namespace, so the plain manifest works in any. */}}
{{- define "concord.domain" -}}
$(POD_NAMESPACE).svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "concord.namespaceVariable" -}}
- name: POD_NAMESPACE
  valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "concord.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
securityContext:
  {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $field := list "nodeSelector" "tolerations" }}
{{- with get $.Values $field }}
{{ dict $field . | toYaml }}
{{- end }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "concord.container" -}}
image: {{ list .Values.image.repository .Values.image.tag | compact | join ":" }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  readOnlyRootFilesystem: true
  allowPrivilegeEscalation: false
  capabilities: { drop: [ALL] }
{{- end }}
