# Three members, without TLS or authentication. See docs/operate/configuration.md.

# Gives each member a stable DNS name.
apiVersion: v1
kind: Service
metadata:
  name: needletail-peers
  labels: {app.kubernetes.io/name: needletail}
spec:
  clusterIP: None
  # Readiness requires a quorum, so members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: needletail}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
---
# Routes clients to the members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: needletail
  labels: {app.kubernetes.io/name: needletail}
spec:
  selector: {app.kubernetes.io/name: needletail}
  ports:
    - {name: client, port: 2379, targetPort: client}
---
# Has an effect only if the cluster's network plugin enforces network policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: needletail
  labels: {app.kubernetes.io/name: needletail}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: needletail}
  policyTypes: [Ingress]
  ingress:
    # Clients in this namespace, and the members.
    - ports: [{port: 2379}]
      from:
        - podSelector:
            matchLabels: {needletail-client: "true"}
        - podSelector:
            matchLabels: {app.kubernetes.io/name: needletail}
    - ports: [{port: 2380}]
      from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: needletail}
    # Metrics and health checks, from anywhere.
    - ports: [{port: 2381}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: needletail
  labels: {app.kubernetes.io/name: needletail}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: needletail}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: needletail
  labels: {app.kubernetes.io/name: needletail}
spec:
  serviceName: needletail-peers
  # Changing this number does not change the cluster's membership.
  replicas: 3
  # The default policy waits for the first member to be ready, which requires a second member.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app.kubernetes.io/name: needletail}
  template:
    metadata:
      labels: {app.kubernetes.io/name: needletail}
      annotations: {prometheus.io/scrape: "true", prometheus.io/port: "2381"}
    spec:
      automountServiceAccountToken: false
      # A Service named etcd would otherwise add ETCD_ variables, which the server reads as flags.
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: needletail}
      containers:
        - name: needletail
          image: localhost/needletail:latest
          imagePullPolicy: IfNotPresent
          command:
            - needletail
            - --name=$(POD)
            - --data-dir=/var/lib/etcd/data
            - --listen-client-urls=http://0.0.0.0:2379
            - --listen-peer-urls=http://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls=http://$(POD).$(DOMAIN):2379
            - --initial-advertise-peer-urls=http://$(POD).$(DOMAIN):2380
            - --initial-cluster=needletail-0=http://needletail-0.$(DOMAIN):2380,needletail-1=http://needletail-1.$(DOMAIN):2380,needletail-2=http://needletail-2.$(DOMAIN):2380
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            - name: DOMAIN
              value: needletail-peers.$(NAMESPACE).svc
          ports:
            - {name: client, containerPort: 2379}
            - {name: peer, containerPort: 2380}
            - {name: metrics, containerPort: 2381}
          # Only the readiness probe depends on a quorum, because a restart cannot restore one.
          startupProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 120
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 10
          resources:
            requests: {cpu: 100m, memory: 256Mi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: data, mountPath: /var/lib/etcd}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 8Gi}
