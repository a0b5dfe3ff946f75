{{- $name := .Release.Name }}
{{- $suffix := printf "%s.%s:7101" $name (include "concord.domain" .) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "concord.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  # Before you lower this number, remove the nodes from the cluster: see node/docs/containers.md.
  replicas: {{ .Values.replicaCount }}
  # A node is not ready without its peers, so starting the pods one by one would deadlock.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "concord.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "concord.selector" . | nindent 8 }}
        {{- include "concord.labels" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "concord.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: 10
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- if .Values.oneNodePerMachine }}
      # Run each node on a different machine, so that one machine failure affects only one node.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "concord.selector" . | nindent 18 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.zones.label }}
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.zones.whenUnsatisfiable }}
          labelSelector:
            matchLabels:
              {{- include "concord.selector" . | nindent 14 }}
      containers:
        - name: node
          {{- include "concord.container" . | nindent 10 }}
          env:
            {{- include "concord.namespaceVariable" . | nindent 12 }}
            - name: CONCORD_NODE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: CONCORD_NODE_ADVERTISE
              value: $(CONCORD_NODE_ID).{{ $suffix }}
            {{- if .Values.joinOnly }}
            - name: CONCORD_NODE_JOIN
              value: {{ range $i := until 3 }}{{ if $i }},{{ end }}{{ $name }}-{{ $i }}.{{ $suffix }}{{ end }}
            {{- else }}
            # The initial members. Never change their IDs. Additional pods join through these members, and so does
            # a pod whose volume was lost: see node/docs/containers.md.
            - name: CONCORD_NODE_PEERS
              value: {{ range $i := until 3 }}{{ if $i }},{{ end }}{{ $name }}-{{ $i }}={{ $name }}-{{ $i }}.{{ $suffix }}{{ end }}
            {{- end }}
            # Since Kubernetes 1.35, a pod gets the zone label of its machine. Without the label, the node has no zone.
            - name: CONCORD_NODE_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['{{ .Values.zones.label }}']" } }
            {{- range $setting, $value := .Values.settings }}
            - name: CONCORD_NODE_{{ upper $setting }}
              {{- /* Helm reads numbers as floats, and would print a large one with an exponent. */}}
              value: {{ kindIs "float64" $value | ternary (int64 $value) $value | quote }}
            {{- end }}
          ports:
            - { name: concord, containerPort: 7101 }
            - { name: http, containerPort: 7180 }
          # The startup and liveness probes must not depend on other nodes: restarts cannot restore a quorum.
          startupProbe:
            httpGet: { path: /healthz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            timeoutSeconds: 5
            failureThreshold: 6
          # The disruption budget counts a failed node as available until this probe has failed.
          readinessProbe:
            httpGet: { path: /readyz/quorum, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 3
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: certs, mountPath: /certs, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: tmp
          emptyDir: {}
        - name: certs
          secret:
            secretName: {{ .Values.tls.existingSecret | default (printf "%s-node" $name) }}
            defaultMode: 0440
            items:
              - { key: tls.crt, path: cert.pem }
              - { key: tls.key, path: key.pem }
              - { key: ca.crt, path: ca.pem }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- else }}
        # Use a storage class with local disks, because every command waits for a disk sync.
        # storageClassName: local-ssd
        {{- end }}
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.persistence.size }} } }
