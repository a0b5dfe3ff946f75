# Three nodes on Kubernetes: kubectl apply -f configs/kubernetes.yaml
# Requires cert-manager, the cluster domain cluster.local, and this release's image from configs/Dockerfile in a
# registry that Kubernetes can pull from. Before you apply it to an existing cluster, read node/docs/containers.md.
#
# `npm run chart` generates this file from the Helm chart in configs/helm/concord.
# Digest of the chart and of this file: ce751601e4272edd
---
# Evict one node at a time, and only while all other nodes are ready.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: concord
  labels:
    app.kubernetes.io/name: concord
    app.kubernetes.io/instance: "concord"
spec:
  maxUnavailable: 1
  # A pod that is not ready can still be a needed voter, and without a quorum no pod is ready. AlwaysAllow would then
  # let a drain evict them all.
  unhealthyPodEvictionPolicy: IfHealthyBudget
  selector:
    matchLabels:
      app: "concord"
---
# Gives each pod its DNS name.
apiVersion: v1
kind: Service
metadata:
  name: concord
  labels:
    app: "concord"
    app.kubernetes.io/name: concord
    app.kubernetes.io/instance: "concord"
spec:
  clusterIP: None
  # Nodes must be able to resolve each other before any of them is ready.
  publishNotReadyAddresses: true
  selector:
    app: "concord"
  ports:
    - { name: concord, port: 7101 }
    - { name: http, port: 7180 }
---
# The address for clients. It routes only to ready nodes, from which a client learns the addresses of all nodes.
apiVersion: v1
kind: Service
metadata:
  name: concord-client
  labels:
    app.kubernetes.io/name: concord
    app.kubernetes.io/instance: "concord"
spec:
  type: ClusterIP
  selector:
    app: "concord"
  ports:
    - { name: concord, port: 7101 }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: concord
  labels:
    app.kubernetes.io/name: concord
    app.kubernetes.io/instance: "concord"
spec:
  serviceName: concord
  # Before you lower this number, remove the nodes from the cluster: see node/docs/containers.md.
  replicas: 3
  # A node is not ready without its peers, so starting the pods one by one would deadlock.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: "concord"
  template:
    metadata:
      labels:
        app: "concord"
        app.kubernetes.io/name: concord
        app.kubernetes.io/instance: "concord"
    spec:
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      terminationGracePeriodSeconds: 10
      # Run each node on a different machine, so that one machine failure affects only one node.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app: "concord"
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app: "concord"
      containers:
        - name: node
          image: concord
          imagePullPolicy: IfNotPresent
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          env:
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            - name: CONCORD_NODE_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: CONCORD_NODE_ADVERTISE
              value: $(CONCORD_NODE_ID).concord.$(POD_NAMESPACE).svc.cluster.local:7101
            # The initial members. Never change their IDs. Additional pods join through these members, and so does
            # a pod whose volume was lost: see node/docs/containers.md.
            - name: CONCORD_NODE_PEERS
              value: concord-0=concord-0.concord.$(POD_NAMESPACE).svc.cluster.local:7101,concord-1=concord-1.concord.$(POD_NAMESPACE).svc.cluster.local:7101,concord-2=concord-2.concord.$(POD_NAMESPACE).svc.cluster.local:7101
            # Since Kubernetes 1.35, a pod gets the zone label of its machine. Without the label, the node has no zone.
            - name: CONCORD_NODE_ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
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
            limits:
              memory: 1Gi
            requests:
              cpu: "1"
              memory: 512Mi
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
---
# The cluster's own CA. Users' secrets name its key, so back up the Secret concord-ca and never delete it.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: concord-ca
  labels:
    concord: certificates
    app.kubernetes.io/name: concord
    app.kubernetes.io/instance: "concord"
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
# One certificate for all nodes. It names the cluster, not the pods. Its renewals do not affect secrets.
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: concord-node
  labels:
    concord: certificates
    app.kubernetes.io/name: concord
    app.kubernetes.io/instance: "concord"
spec:
  secretName: concord-node
  dnsNames: [concord]
  usages: [server auth, client auth, digital signature]
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  issuerRef: { name: concord-ca, kind: Issuer }
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: concord-bootstrap
  labels:
    concord: certificates
    app.kubernetes.io/name: concord
    app.kubernetes.io/instance: "concord"
spec:
  selfSigned: {}
---
apiVersion: cert-manager.io/v1
kind: Issuer
metadata:
  name: concord-ca
  labels:
    concord: certificates
    app.kubernetes.io/name: concord
    app.kubernetes.io/instance: "concord"
spec:
  ca: { secretName: concord-ca }
