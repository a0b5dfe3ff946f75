# Three nodes on Kubernetes: kubectl apply -f configs/kubernetes.yaml
# Requires cert-manager, and the image from configs/Dockerfile in a registry that Kubernetes can pull from.
# If the cluster was created with the manifest of release 0.2.0, read node/docs/containers.md first.

apiVersion: cert-manager.io/v1
kind: Issuer
metadata: { name: concord-bootstrap, labels: { concord: certificates } }
spec:
  selfSigned: {}
---
# The cluster's own CA. Users' secrets name its key, so back up the Secret concord-ca and never delete it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: concord-ca, labels: { concord: certificates } }
spec:
  secretName: concord-ca
  isCA: true
  commonName: Concord CA
  # Ten years. It is renewed a year early, so that every node certificate has the renewed copy in time.
  duration: 87600h
  renewBefore: 8760h
  # Since cert-manager 1.18 the default is Always, which would invalidate every secret at the renewal.
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Never }
  issuerRef: { name: concord-bootstrap, kind: Issuer }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata: { name: concord-ca, labels: { concord: certificates } }
spec:
  ca: { secretName: concord-ca }
---
# One certificate for all nodes. It names the cluster, not the pods. Its renewals do not affect secrets.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: { name: concord-node, labels: { concord: certificates } }
spec:
  secretName: concord-node
  dnsNames: [concord]
  usages: [server auth, client auth, digital signature]
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  issuerRef: { name: concord-ca, kind: Issuer }
---
apiVersion: v1
kind: Service
metadata: { name: concord, labels: { app: concord } }
spec:
  clusterIP: None
  # Nodes must be able to resolve each other before any of them is ready.
  publishNotReadyAddresses: true
  selector: { app: concord }
  ports:
    - { name: concord, port: 7101 }
    - { name: http, port: 7180 }
---
# Evict one node at a time, and only while all other nodes are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: concord }
spec:
  maxUnavailable: 1
  selector: { matchLabels: { app: concord } }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: concord }
spec:
  serviceName: concord
  replicas: 3
  # A node is not ready without its peers, so starting the pods one by one would deadlock.
  podManagementPolicy: Parallel
  selector: { matchLabels: { app: concord } }
  template:
    metadata: { labels: { app: concord } }
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 10
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Run each node on a different machine, so that one machine failure affects only one node.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - { topologyKey: kubernetes.io/hostname, labelSelector: { matchLabels: { app: concord } } }
      containers:
        - name: node
          image: concord
          imagePullPolicy: IfNotPresent
          env:
            - name: CONCORD_NODE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: CONCORD_NODE_ADVERTISE
              value: $(CONCORD_NODE_ID).concord:7101
            # The initial members. Never change this list. Additional pods join through these members, and so does
            # a pod whose volume was lost: see node/docs/containers.md.
            - name: CONCORD_NODE_PEERS
              value: concord-0=concord-0.concord:7101,concord-1=concord-1.concord:7101,concord-2=concord-2.concord:7101
          ports:
            - { name: concord, containerPort: 7101 }
            - { name: http, containerPort: 7180 }
          livenessProbe:
            httpGet: { path: /healthz, port: http }
            initialDelaySeconds: 30
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            requests: { cpu: "1", memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: certs, mountPath: /certs, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: tmp
          emptyDir: {}
        - name: certs
          secret:
            secretName: concord-node
            defaultMode: 0440
            items:
              - { key: tls.crt, path: cert.pem }
              - { key: tls.key, path: key.pem }
              - { key: ca.crt, path: ca.pem }
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        # Use a storage class with local disks, because every command waits for a disk sync.
        # storageClassName: local-ssd
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
