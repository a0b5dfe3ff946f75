# Gives each pod its DNS name.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "concord.selector" . | nindent 4 }}
    {{- include "concord.labels" . | nindent 4 }}
spec:
  clusterIP: None
  {{- with .Values.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  # Nodes must be able to resolve each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "concord.selector" . | nindent 4 }}
  ports:
    - { name: concord, port: 7101 }
    - { name: http, port: 7180 }
---
# The address for clients. It routes only to ready nodes, from which a client learns the addresses of all nodes.
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-client
  labels:
    {{- include "concord.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.ipFamilyPolicy }}
  ipFamilyPolicy: {{ . }}
  {{- end }}
  selector:
    {{- include "concord.selector" . | nindent 4 }}
  ports:
    - { name: concord, port: 7101 }
