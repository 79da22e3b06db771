# Two read replicas of an existing cluster, with authentication and without TLS. See docs/operate/configuration.md.

# Replace the password with that of the upstream's user `replica`.
apiVersion: v1
kind: Secret
metadata:
  name: needletail-replica
  labels: {app.kubernetes.io/name: needletail-replica}
stringData:
  password: replace-me
---
# Routes clients to the replicas that are ready.
apiVersion: v1
kind: Service
metadata:
  name: needletail-replica
  labels: {app.kubernetes.io/name: needletail-replica}
spec:
  # A token is valid only at the replica that issued it.
  sessionAffinity: ClientIP
  selector: {app.kubernetes.io/name: needletail-replica}
  ports:
    - {name: client, port: 2379, targetPort: client}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: needletail-replica
  labels: {app.kubernetes.io/name: needletail-replica}
spec:
  replicas: 2
  # Each new pod makes the upstream read all keys, so replace one at a time.
  strategy:
    rollingUpdate: {maxSurge: 1, maxUnavailable: 0}
  selector:
    matchLabels: {app.kubernetes.io/name: needletail-replica}
  template:
    metadata:
      # The network policy of kubernetes.yaml admits only pods with the second label.
      labels: {app.kubernetes.io/name: needletail-replica, needletail-client: "true"}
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
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: needletail
          image: localhost/needletail:latest
          imagePullPolicy: IfNotPresent
          command:
            - needletail
            - --name=$(POD)
            - --data-dir=/var/lib/etcd/data
            - --replica-of=$(UPSTREAM)
            - --replica-user=replica
            - --replica-password-file=/etc/needletail/password
            - --listen-client-urls=http://0.0.0.0:2379
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --advertise-client-urls=http://needletail-replica.$(NAMESPACE).svc:2379
          env:
            - name: POD
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: NAMESPACE
              valueFrom:
                fieldRef: {fieldPath: metadata.namespace}
            # The upstream's client URLs, separated by commas. This is the Service of kubernetes.yaml.
            - name: UPSTREAM
              value: http://needletail.$(NAMESPACE).svc:2379
          ports:
            - {name: client, containerPort: 2379}
            - {name: metrics, containerPort: 2381}
          # A new replica does not listen until it has reached its upstream. Afterwards, only readiness depends on it.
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
            - {name: password, mountPath: /etc/needletail, readOnly: true}
      volumes:
        # The copy survives a restart of the container. A new pod takes a new base copy.
        - name: data
          emptyDir: {}
        - name: password
          secret: {secretName: needletail-replica, defaultMode: 0440}
