{{- /* After `helm upgrade --reuse-values` from release 0.4.0, the defaults of `gateway` in values.yaml are missing. */}}
{{- $gateway := .Values.gateway | default dict }}
{{- if $gateway.enabled }}
{{- $resources := fromYaml "{ requests: { cpu: 250m, memory: 256Mi }, limits: { memory: 1Gi } }" }}
{{- $name := printf "%s-gateway" .Release.Name }}
{{- $scheme := empty $gateway.tlsSecret | ternary "HTTP" "HTTPS" }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "concord.gatewayLabels" . | nindent 4 }}
spec:
  replicas: {{ if .Values.replicaCount }}{{ dig "replicaCount" 2 $gateway }}{{ else }}0{{ end }}
  # A new gateway exits while a node is too old for it, so each old gateway must serve until its successor is ready.
  strategy:
    rollingUpdate: { maxUnavailable: 0, maxSurge: 1 }
  selector:
    matchLabels:
      {{- include "concord.gatewayLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "concord.gatewayLabels" . | nindent 8 }}
    spec:
      {{- include "concord.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 30
      containers:
        - name: gateway
          {{- include "concord.container" . | nindent 10 }}
          command:
            - concord
            - gateway
            - --connect={{ .Release.Name }}-client.{{ include "concord.domain" . }}:7101
            - --listen=[::]:7180
            {{- if $gateway.tlsSecret }}
            - --cert=/https/tls.crt
            - --key=/https/tls.key
            {{- else }}
            - --insecure
            {{- end }}
            - --allow-host={{ $name }}
            - --allow-host={{ $name }}.$(POD_NAMESPACE)
            - --allow-host={{ $name }}.$(POD_NAMESPACE).svc
            - --allow-host={{ $name }}.{{ include "concord.domain" . }}
            {{- if $gateway.accessLog }}
            - --access-log
            {{- end }}
            {{- range $gateway.allowHosts }}
            - --allow-host={{ . }}
            {{- end }}
          env:
            {{- include "concord.namespaceVariable" . | nindent 12 }}
          ports:
            - { name: gateway, containerPort: 7180 }
          # The gateway listens only once a node responds, so this allows twice the startup time of a node.
          startupProbe:
            httpGet: { path: /v1/health/live, port: gateway, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /v1/health/live, port: gateway, scheme: {{ $scheme }} }
            timeoutSeconds: 5
            failureThreshold: 6
          # This must outlast a failover, or all gateways would leave the Service at once.
          readinessProbe:
            httpGet: { path: /v1/health/ready, port: gateway, scheme: {{ $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 4
          # Keep serving until the Service no longer routes to this pod.
          lifecycle:
            preStop: { exec: { command: [sleep, "5"] } }
          resources:
            {{- dig "resources" $resources $gateway | toYaml | nindent 12 }}
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
            {{- if $gateway.tlsSecret }}
            - { name: https, mountPath: /https, readOnly: true }
            {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- with $gateway.tlsSecret }}
        - name: https
          secret:
            secretName: {{ quote . }}
            defaultMode: 0440
            items:
              - { key: tls.crt, path: tls.crt }
              - { key: tls.key, path: tls.key }
        {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "concord.gatewayLabels" . | nindent 4 }}
spec:
  {{- with .Values.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector:
    {{- include "concord.gatewayLabels" . | nindent 4 }}
  ports:
    - { name: {{ lower $scheme }}, port: 7180, targetPort: gateway }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- include "concord.gatewayLabels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  # A gateway has no state, so evicting one that is not ready loses nothing.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "concord.gatewayLabels" . | nindent 6 }}
{{- if .Values.podMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ $name }}
  labels:
    {{- include "concord.gatewayLabels" . | fromYaml | merge (dict) .Values.podMonitor.labels | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels:
      {{- include "concord.gatewayLabels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: gateway
      path: /metrics
      scheme: {{ lower $scheme }}
      {{- if $gateway.tlsSecret }}
      # The certificate does not name the pod's IP address, and a scrape carries no secret.
      tlsConfig: { insecureSkipVerify: true }
      {{- end }}
      interval: {{ .Values.podMonitor.interval }}
      # Concord's alerts take every target of the job `concord` for a node.
      relabelings:
        - { action: replace, targetLabel: job, replacement: concord-gateway }
        - { action: replace, targetLabel: cluster, replacement: {{ include "concord.metricsCluster" . }} }
{{- end }}
{{- if .Values.networkPolicy.enabled }}
---
# Without this policy, every pod could reach the nodes through the gateway.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels:
    {{- include "concord.gatewayLabels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "concord.gatewayLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  {{- /* A rule with an empty `from` would allow every source. */}}
  {{- with concat (.Values.networkPolicy.clients | default list) (.Values.networkPolicy.monitoring | default list) }}
  ingress:
    - ports: [{ port: 7180 }]
      from:
        {{- toYaml . | nindent 8 }}
  {{- end }}
{{- end }}
{{- end }}
