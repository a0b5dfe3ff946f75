{{- if not .Values.tls.existingSecret }}
{{- $name := .Release.Name }}
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-bootstrap
  labels:
    concord: certificates
    {{- include "concord.labels" . | nindent 4 }}
spec:
  selfSigned: {}
---
# The cluster's own CA. Users' secrets name its key, so back up the Secret {{ $name }}-ca and never delete it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-ca
  labels:
    concord: certificates
    {{- include "concord.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-ca
  isCA: true
  commonName: Concord CA
  # Ten years. It is renewed a year early, so that every node certificate has the renewed copy in time.
  duration: 87600h
  renewBefore: 8760h
  # Since cert-manager 1.18 the default is Always, which would invalidate every secret at the renewal.
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Never }
  issuerRef: { name: {{ $name }}-bootstrap, kind: Issuer }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: {{ $name }}-ca
  labels:
    concord: certificates
    {{- include "concord.labels" . | nindent 4 }}
spec:
  ca: { secretName: {{ $name }}-ca }
---
# One certificate for all nodes. It names the cluster, not the pods. Its renewals do not affect secrets.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}-node
  labels:
    concord: certificates
    {{- include "concord.labels" . | nindent 4 }}
spec:
  secretName: {{ $name }}-node
  dnsNames: [concord]
  usages: [server auth, client auth, digital signature]
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  issuerRef: { name: {{ $name }}-ca, kind: Issuer }
{{- end }}
