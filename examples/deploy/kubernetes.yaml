# Three nodes, each with a volume. Push the image of the Dockerfile to your registry, and name it below.
#
#   kubectl create secret generic roundtable --from-file=secret
#   kubectl apply -f kubernetes.yaml
#   kubectl exec roundtable-0 -- roundtable members
#
# For fewer pods, lower `replicas` by one at a time. Each time, wait until the last pod has ended, and remove its node:
#
#   kubectl exec roundtable-0 -- roundtable remove roundtable-2
apiVersion: v1
kind: Service
metadata:
  name: roundtable
spec:
  clusterIP: None
  # Nodes must find each other before they can be ready.
  publishNotReadyAddresses: true
  selector: { app: roundtable }
  ports:
    - { name: swarm, port: 7400 }
    - { name: http, port: 7480 }
---
# For HTTP clients. It leads only to pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: roundtable-clients
spec:
  selector: { app: roundtable }
  ports:
    - { name: http, port: 7480 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: roundtable
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app: roundtable }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: roundtable
spec:
  serviceName: roundtable
  replicas: 3
  # No node is ready without a quorum, so none may wait for another to start.
  podManagementPolicy: Parallel
  # A node is ready when the next one may stop. This gives its clients time to come back.
  minReadySeconds: 10
  selector:
    matchLabels: { app: roundtable }
  template:
    metadata:
      labels: { app: roundtable }
    spec:
      securityContext: { runAsNonRoot: true, runAsUser: 10001, fsGroup: 10001, fsGroupChangePolicy: OnRootMismatch }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app: roundtable }
      containers:
        - name: roundtable
          image: roundtable
          imagePullPolicy: IfNotPresent
          # [::] answers probes by IPv4 and IPv6. A kernel without IPv6 needs 0.0.0.0.
          # Probes need no token, and HTTP clients use a ticket of `roundtable ticket --rights`.
          args: [up, --expect, "3", --join, "roundtable:7400", --http, "[::]:7480", --memory-limit, 512MiB]
          env:
            - name: ROUNDTABLE_SECRET
              valueFrom:
                secretKeyRef: { name: roundtable, key: secret }
            - name: NAMESPACE
              valueFrom:
                fieldRef: { fieldPath: metadata.namespace }
            # The HTTP port answers only to names that it knows: those of the Services.
            - name: ROUNDTABLE_HTTP_HOST
              value: roundtable,roundtable.$(NAMESPACE),roundtable.$(NAMESPACE).svc,roundtable.$(NAMESPACE).svc.cluster.local,roundtable-clients,roundtable-clients.$(NAMESPACE),roundtable-clients.$(NAMESPACE).svc,roundtable-clients.$(NAMESPACE).svc.cluster.local
          ports:
            - { name: swarm, containerPort: 7400 }
            - { name: http, containerPort: 7480 }
          resources:
            requests: { cpu: 250m, memory: 1Gi }
            limits: { memory: 1Gi }
          # A node answers only when it has read its data. With --tls-cert, add `scheme: HTTPS` to each probe.
          startupProbe:
            httpGet: { path: /livez, port: http }
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: { path: /livez, port: http }
            timeoutSeconds: 6
          readinessProbe:
            httpGet: { path: /readyz, port: http }
            periodSeconds: 2
            timeoutSeconds: 2
          volumeMounts:
            - { name: data, mountPath: /data }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 20Gi }
