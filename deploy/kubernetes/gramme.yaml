---
# Source: gramme/templates/network-policy.yaml
# Egress stays open, because the addresses of DNS and the API server differ between clusters.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: gramme
  labels:
    app.kubernetes.io/instance: gramme
    app.kubernetes.io/name: gramme
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: gramme
      app.kubernetes.io/instance: "gramme"
      app.kubernetes.io/component: node
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: gramme
              app.kubernetes.io/instance: "gramme"
        - podSelector: {}
      ports:
        - port: 7490
        - port: 7480
        - port: 7400
        - port: 6379

---
# Source: gramme/templates/pod-disruption-budget.yaml
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: gramme
  labels:
    app.kubernetes.io/instance: gramme
    app.kubernetes.io/name: gramme
spec:
  # Any two nodes may hold replicas of the same key, however large the cluster is.
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: gramme
      app.kubernetes.io/instance: "gramme"
      app.kubernetes.io/component: node

---
# Source: gramme/templates/rbac.yaml
apiVersion: v1
kind: ServiceAccount
metadata:
  name: gramme
  labels:
    app.kubernetes.io/instance: gramme
    app.kubernetes.io/name: gramme
---
# Source: gramme/templates/configmap.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: gramme
  labels:
    app.kubernetes.io/instance: gramme
    app.kubernetes.io/name: gramme
data:
  gramme.yaml: |
    bootstrapExpect: 3
    clusterId: gramme
    grpc:
      listen: 0.0.0.0:7490
    http:
      listen: 0.0.0.0:7480
      shutdownDelayMs: 3000
    listen: 0.0.0.0:7400
    log:
      level: info
    partitions: 256
    redis:
      listen: 0.0.0.0:6379
    replicas: 3
    secretFile: /etc/gramme/auth/secret
    statefulset: gramme
    tls:
      clients: any
      optional: false
    tokens: /etc/gramme/auth/tokens

---
# Source: gramme/templates/rbac.yaml
# A node reads the replica count to distinguish a restart from a scale-down.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: gramme
  labels:
    app.kubernetes.io/instance: gramme
    app.kubernetes.io/name: gramme
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    resourceNames: [gramme]
    verbs: [get]
---
# Source: gramme/templates/rbac.yaml
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: gramme
  labels:
    app.kubernetes.io/instance: gramme
    app.kubernetes.io/name: gramme
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: gramme }
subjects: [{ kind: ServiceAccount, name: gramme }]

---
# Source: gramme/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: gramme-headless
  labels:
    app.kubernetes.io/component: discovery
    app.kubernetes.io/instance: gramme
    app.kubernetes.io/name: gramme
spec:
  clusterIP: None
  # Nodes must find each other before they are ready, and while they hand over their data.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: gramme
    app.kubernetes.io/instance: "gramme"
    app.kubernetes.io/component: node
  ports:
    - { name: native, port: 7400, targetPort: native }
    - { name: http, port: 7480, targetPort: http }
---
# Source: gramme/templates/services.yaml
apiVersion: v1
kind: Service
metadata:
  name: gramme
  labels:
    app.kubernetes.io/instance: gramme
    app.kubernetes.io/name: gramme
spec:
  type: ClusterIP
  selector:
    app.kubernetes.io/name: gramme
    app.kubernetes.io/instance: "gramme"
    app.kubernetes.io/component: node
  ports:
    - { name: grpc, port: 7490, targetPort: grpc }
    - { name: http, port: 7480, targetPort: http }
    - { name: native, port: 7400, targetPort: native }
    - { name: redis, port: 6379, targetPort: redis }

---
# Source: gramme/templates/statefulset.yaml
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: gramme
  labels:
    app.kubernetes.io/instance: gramme
    app.kubernetes.io/name: gramme
  annotations:
    gramme/member-count: "3"
spec:
  replicas: 3
  serviceName: gramme-headless
  # A node is not ready until other nodes respond, so the pods must start together.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  # The volume of a pod that was killed during its handover may hold the last copy of a key.
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels:
      app.kubernetes.io/name: gramme
      app.kubernetes.io/instance: "gramme"
      app.kubernetes.io/component: node
  template:
    metadata:
      labels:
        app.kubernetes.io/component: node
        app.kubernetes.io/instance: gramme
        app.kubernetes.io/name: gramme
      annotations:
        checksum/config: 371dfb2d7e5fc2b25e5fe948d9423c258d2ca2ac82b6bdec6e46f69f2cba618c
    spec:
      enableServiceLinks: false
      securityContext:
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 1000
        runAsNonRoot: true
        runAsUser: 1000
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: gramme
      # Only a pod that hands over its data, or waits until it is safe to stop, needs this long.
      terminationGracePeriodSeconds: 3600
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: gramme
              app.kubernetes.io/instance: "gramme"
              app.kubernetes.io/component: node
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: gramme
              app.kubernetes.io/instance: "gramme"
              app.kubernetes.io/component: node
      initContainers:
        # Only this container mounts the key of the CA.
        - name: certificate
          image: "gramme:local"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            limits:
              cpu: 1
              memory: 1Gi
            requests:
              cpu: 100m
              memory: 128Mi
          command:
            - sh
            - -ec
            - |
              cd /etc/gramme/tls
              cp -f /etc/gramme/ca/ca.crt ca.crt
              ln -sf /etc/gramme/ca/ca.key ca.key
              gramme certs node . --replace "$@"
              rm ca.key
            - sh
          args:
            - --id=$(GRAMME_ID)
            - --ttl=365d
            - "--host=localhost,127.0.0.1,gramme,gramme.$(POD_NAMESPACE),gramme.$(POD_NAMESPACE).svc,gramme.$(POD_NAMESPACE).svc.cluster.local,$(GRAMME_ID).gramme-headless.$(POD_NAMESPACE).svc.cluster.local"
          env:
            - name: GRAMME_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
          volumeMounts:
            - { name: ca, mountPath: /etc/gramme/ca, readOnly: true }
            - { name: tls, mountPath: /etc/gramme/tls }
      containers:
        - name: gramme
          image: "gramme:local"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          resources:
            limits:
              cpu: 2
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 1Gi
          # Recovery flags come from the ConfigMap, so that they reach one pod without a rollout.
          command:
            - sh
            - -ec
            - |
              file="/etc/gramme/config/$GRAMME_ID.flags" flags=
              if [ -f "$file" ]; then
                read -r flags < "$file"
                node --print 'JSON.stringify({ time: new Date(), level: "warn", node: process.env.GRAMME_ID,
                  kind: "recovery-flags-used", message: process.argv[1] })' \
                  "$GRAMME_ID starts with $flags. Remove the recovery flags once this pod is ready." >&2
              fi
              exec gramme start $flags
          # The CLI reads these variables too, so `kubectl exec` needs no flags.
          env:
            - name: GRAMME_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
            # This is empty unless Kubernetes copies the zone of the machine to the pod.
            - name: GRAMME_ZONE
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" }
            - name: GRAMME_ADVERTISE
              value: $(GRAMME_ID).gramme-headless.$(POD_NAMESPACE).svc.cluster.local:7400
            - name: GRAMME_SEEDS
              value: gramme-headless.$(POD_NAMESPACE).svc.cluster.local
            - { name: GRAMME_CONFIG, value: /etc/gramme/config/gramme.yaml }
            - { name: GRAMME_DATA_DIR, value: /var/lib/gramme }
            - { name: GRAMME_ENGINE, value: rocksdb }
            - { name: GRAMME_TOKEN_FILE, value: /etc/gramme/auth/admin-token }
            - { name: GRAMME_TLS_CA, value: /etc/gramme/tls/ca.crt }
            - { name: GRAMME_TLS_CERT, value: "/etc/gramme/tls/node-$(GRAMME_ID).crt" }
            - { name: GRAMME_TLS_KEY, value: "/etc/gramme/tls/node-$(GRAMME_ID).key" }
          ports:
            - { name: grpc, containerPort: 7490 }
            - { name: http, containerPort: 7480 }
            - { name: native, containerPort: 7400 }
            - { name: redis, containerPort: 6379 }
          # Opening a large data directory can keep the process busy.
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 35
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: HTTPS }
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: HTTPS }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A frozen process must not get the long grace period of a handover.
            terminationGracePeriodSeconds: 35
          lifecycle:
            # All ports stay open until the Service has stopped routing to this pod.
            preStop: { exec: { command: [sleep, "5"] } }
          volumeMounts:
            - { name: data, mountPath: /var/lib/gramme }
            - { name: config, mountPath: /etc/gramme/config, readOnly: true }
            - { name: auth, mountPath: /etc/gramme/auth, readOnly: true }
            - { name: tls, mountPath: /etc/gramme/tls, readOnly: true }
      volumes:
        - name: config
          configMap: { name: gramme }
        - name: auth
          secret:
            secretName: gramme-auth
            defaultMode: 288 # 0440
            items:
              - { key: secret, path: secret }
              - { key: tokens, path: tokens }
              - { key: admin-token, path: admin-token }
        - name: ca
          secret:
            secretName: gramme-ca
            defaultMode: 288 # 0440
        - name: tls
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: "10Gi" }
