{{- $name := include "gramme.name" . }}
{{- $domain := printf "$(POD_NAMESPACE).svc.%s" .Values.clusterDomain }}
{{- $headless := printf "%s-headless.%s" $name $domain }}
{{- $usesCertManager := .Values.tls.certManager.enabled }}
{{- $scheme := ternary "HTTPS" "HTTP" (eq (include "gramme.tlsMode" .) "required") -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "gramme.metadata" (dict "root" . "annotations" (dict "gramme/member-count" (include "gramme.memberCount" .))) | nindent 2 }}
spec:
  replicas: {{ int .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  # A node is not ready until other nodes respond, so the pods must start together.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  # The volume of a pod that was killed during its handover may hold the last copy of a key.
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: {{- include "gramme.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      {{- $annotations := merge (dict "checksum/config" (include "gramme.config" . | sha256sum)) .Values.podAnnotations }}
      {{- include "gramme.metadata" (dict "root" . "component" "node" "labels" .Values.podLabels "annotations" $annotations) | nindent 6 }}
    spec:
      {{- include "gramme.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      # Only a pod that hands over its data, or waits until it is safe to stop, needs this long.
      terminationGracePeriodSeconds: {{ int .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.topologySpread.zone }}
          labelSelector:
            matchLabels: {{- include "gramme.nodeLabels" . | nindent 14 }}
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: {{ .Values.topologySpread.host }}
          labelSelector:
            matchLabels: {{- include "gramme.nodeLabels" . | nindent 14 }}
      {{- if and .Values.tls.enabled (not $usesCertManager) }}
      {{- $hosts := list "localhost" "127.0.0.1" $name (printf "%s.$(POD_NAMESPACE)" $name)
        (printf "%s.$(POD_NAMESPACE).svc" $name) (printf "%s.%s" $name $domain)
        (printf "$(GRAMME_ID).%s" $headless) }}
      initContainers:
        # Only this container mounts the key of the CA.
        - name: certificate
          {{- include "gramme.container" . | nindent 10 }}
          resources: {{- toYaml .Values.jobResources | nindent 12 }}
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
            - --ttl={{ .Values.tls.ttl }}
            - {{ concat $hosts .Values.tls.hosts | join "," | printf "--host=%s" | quote }}
          env:
            - name: GRAMME_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: POD_NAMESPACE
              valueFrom: { fieldRef: { fieldPath: metadata.namespace } }
          volumeMounts:
            - { name: ca, mountPath: /etc/gramme/ca, readOnly: true }
            - { name: tls, mountPath: /etc/gramme/tls }
      {{- end }}
      containers:
        - name: gramme
          {{- include "gramme.container" . | nindent 10 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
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
              value: $(GRAMME_ID).{{ $headless }}:7400
            - name: GRAMME_SEEDS
              value: {{ $headless }}
            - { name: GRAMME_CONFIG, value: /etc/gramme/config/gramme.yaml }
            - { name: GRAMME_DATA_DIR, value: /var/lib/gramme }
            - { name: GRAMME_ENGINE, value: {{ .Values.persistence.engine }} }
            {{- if .Values.auth.enabled }}
            - { name: GRAMME_TOKEN_FILE, value: /etc/gramme/auth/admin-token }
            {{- end }}
            {{- if .Values.tls.enabled }}
            {{- $file := ternary "tls" "node-$(GRAMME_ID)" $usesCertManager }}
            - { name: GRAMME_TLS_CA, value: /etc/gramme/tls/ca.crt }
            - { name: GRAMME_TLS_CERT, value: "/etc/gramme/tls/{{ $file }}.crt" }
            - { name: GRAMME_TLS_KEY, value: "/etc/gramme/tls/{{ $file }}.key" }
            {{- end }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            {{- range $port, $number := include "gramme.ports" . | fromYaml }}
            - { name: {{ $port }}, containerPort: {{ $number }} }
            {{- end }}
          # Opening a large data directory can keep the process busy.
          startupProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 300
            terminationGracePeriodSeconds: 35
          readinessProbe:
            httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: { path: /healthz, port: http, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
            # A frozen process must not get the long grace period of a handover.
            terminationGracePeriodSeconds: 35
          lifecycle:
            # All ports stay open until the Service has stopped routing to this pod.
            preStop: { exec: { command: [sleep, "{{ int .Values.preStopSeconds }}"] } }
          volumeMounts:
            - { name: data, mountPath: /var/lib/gramme }
            - { name: config, mountPath: /etc/gramme/config, readOnly: true }
            - { name: auth, mountPath: /etc/gramme/auth, readOnly: true }
            {{- if .Values.tls.enabled }}
            - { name: tls, mountPath: /etc/gramme/tls, readOnly: true }
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          configMap: { name: {{ $name }} }
        - name: auth
          secret:
            secretName: {{ include "gramme.authSecret" . }}
            defaultMode: 288 # 0440
            items:
              - { key: secret, path: secret }
              {{- if .Values.auth.enabled }}
              - { key: tokens, path: tokens }
              - { key: admin-token, path: admin-token }
              {{- end }}
        {{- if $usesCertManager }}
        # Kubernetes updates these files after a renewal, and the node reloads them.
        - name: tls
          secret:
            secretName: {{ include "gramme.caSecret" . }}
            defaultMode: 288 # 0440
        {{- else if .Values.tls.enabled }}
        - name: ca
          secret:
            secretName: {{ include "gramme.caSecret" . }}
            defaultMode: 288 # 0440
        - name: tls
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: { storage: {{ .Values.persistence.size | quote }} }
