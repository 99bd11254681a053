{{/* The name always contains "gramme", because the alerts select scrape jobs by that word. */}}
{{- define "gramme.name" -}}
{{- ternary .Release.Name (printf "%s-gramme" .Release.Name) (contains "gramme" .Release.Name) -}}
{{- end -}}

{{/* Selects all objects of the release. */}}
{{- define "gramme.releaseLabels" -}}
app.kubernetes.io/name: gramme
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Selects the pods of the StatefulSet, and not those of jobs and tests. */}}
{{- define "gramme.nodeLabels" -}}
{{ include "gramme.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{/*
The labels and annotations of an object. The argument has the chart's context as `root`, and may
have the object's `component`, and its own `labels` and `annotations`.
*/}}
{{- define "gramme.metadata" -}}
{{- $values := .root.Values -}}
{{- $labels := include "gramme.releaseLabels" .root | fromYaml -}}
{{- with .component }}{{ $_ := set $labels "app.kubernetes.io/component" . }}{{ end -}}
labels: {{- merge $labels (.labels | default dict) $values.commonLabels | toYaml | nindent 2 }}
{{- with merge (dict) (.annotations | default dict) $values.commonAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "gramme.authSecret" -}}
{{- .Values.auth.existingSecret | default (printf "%s-auth" (include "gramme.name" .)) -}}
{{- end -}}

{{/* The Secret that has the key `ca.crt`. With cert-manager, it also has the nodes' certificate. */}}
{{- define "gramme.caSecret" -}}
{{- $suffix := ternary "tls" "ca" .Values.tls.certManager.enabled -}}
{{- .Values.tls.existingSecret | default (printf "%s-%s" (include "gramme.name" .) $suffix) -}}
{{- end -}}

{{/* "off", "optional" or "required". Probes and scrapes use TLS only if it is required. */}}
{{- define "gramme.tlsMode" -}}
{{- if not .Values.tls.enabled }}off{{ else if .Values.tls.optional }}optional{{ else }}required{{ end -}}
{{- end -}}

{{/* The enabled ports, by name. */}}
{{- define "gramme.ports" -}}
native: 7400
http: 7480
{{- if .Values.grpc.enabled }}
grpc: 7490
{{- end }}
{{- if .Values.redis.enabled }}
redis: 6379
{{- with dig "redis" "cluster" "" .Values.config }}
redis-cluster: {{ splitList ":" . | last }}
{{- end }}
{{- end }}
{{- end -}}

{{/*
The number of members after this upgrade. A cluster with too few pods removes no member, so it
needs all of its pods to start again. With fewer, they would be ready, but some keys unavailable.
*/}}
{{- define "gramme.memberCount" -}}
{{- $name := include "gramme.name" . -}}
{{- $count := int .Values.replicaCount -}}
{{- $old := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $members := dig "spec" "replicas" 0 $old | int -}}
{{- if lt $members (int .Values.cluster.replicas) -}}
  {{- $members = dig "metadata" "annotations" "gramme/member-count" "0" $old | atoi -}}
  {{- if and $count (lt $count $members) -}}
    {{- fail (printf "the cluster was stopped with %d members; set replicaCount to %d, and scale down when all pods are ready" $members $members) -}}
  {{- end -}}
{{- end -}}
{{- $count | default $members -}}
{{- end -}}

{{/* The configuration file, without the settings that differ between pods. */}}
{{- define "gramme.config" -}}
{{- $config := dict
  "clusterId" .Values.cluster.name
  "replicas" (int .Values.cluster.replicas)
  "bootstrapExpect" (int (max .Values.cluster.replicas (min .Values.replicaCount 2)))
  "partitions" (int .Values.cluster.partitions)
  "statefulset" (include "gramme.name" .)
  "listen" "0.0.0.0:7400"
  "secretFile" "/etc/gramme/auth/secret"
-}}
{{- if gt (int .Values.processes) 1 }}{{ $_ := set $config "processes" (int .Values.processes) }}{{ end -}}
{{- with .Values.cluster.region }}{{ $_ := set $config "region" . }}{{ end -}}
{{- with .Values.cluster.join -}}
  {{- $config = omit $config "replicas" "bootstrapExpect" "partitions" -}}
  {{- $_ := set $config "join" . -}}
  {{- $_ := set $config "autoJoin" true -}}
{{- end -}}
{{- range $name, $port := omit (include "gramme.ports" . | fromYaml) "native" "redis-cluster" -}}
  {{- $gateway := dict "listen" (printf "0.0.0.0:%d" (int $port)) -}}
  {{- if not $.Values.auth.enabled }}{{ $_ := set $gateway "allowAnonymous" true }}{{ end -}}
  {{- $_ := set $config $name $gateway -}}
{{- end -}}
{{- /* During this delay, the responses close the connections of keep-alive clients. */ -}}
{{- $_ := set $config.http "shutdownDelayMs" 3000 -}}
{{- if .Values.auth.enabled }}{{ $_ := set $config "tokens" "/etc/gramme/auth/tokens" }}{{ end -}}
{{- if ne (include "gramme.tlsMode" .) "required" }}{{ $_ := set $config "allowInsecure" true }}{{ end -}}
{{- if .Values.tls.enabled -}}
  {{- $_ := set $config "tls" (dict "clients" "any" "optional" .Values.tls.optional) -}}
{{- end -}}
{{- $reserved := concat (keys $config) (list "id" "advertise" "seeds" "peers" "join" "autoJoin"
  "region" "zone" "replicas" "bootstrapExpect" "partitions" "processes" "dataDir" "tokens" "allowInsecure" "tls") -}}
{{- range $key, $value := .Values.config -}}
  {{- if has $key (list "http" "grpc" "redis") -}}
    {{- if not (hasKey $config $key) -}}
      {{- fail (printf "config.%s requires %s.enabled" $key $key) -}}
    {{- end -}}
    {{- range $field, $setting := $value -}}
      {{- if has $field (list "listen" "allowAnonymous") -}}
        {{- fail (printf "config.%s.%s is managed by the chart; remove it" $key $field) -}}
      {{- end -}}
      {{- $_ := set (get $config $key) $field $setting -}}
    {{- end -}}
  {{- else if has $key $reserved -}}
    {{- fail (printf "config.%s is managed by the chart; remove it, and see values.yaml" $key) -}}
  {{- else -}}
    {{- $_ := set $config $key $value -}}
  {{- end -}}
{{- end -}}
{{- toYaml $config -}}
{{- end -}}

{{/* The fields that all pods share. */}}
{{- define "gramme.pod" -}}
enableServiceLinks: false
securityContext: {{- toYaml .Values.podSecurityContext | nindent 2 }}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $key }}
{{ $key }}: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}
{{- end -}}

{{/* The fields that all containers share. */}}
{{- define "gramme.container" -}}
image: {{ printf "%s:%s" .Values.image.repository .Values.image.tag | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end -}}

{{/* The fields of a container that runs the CLI against the client Service. */}}
{{- define "gramme.clientContainer" -}}
{{ include "gramme.container" . }}
resources: {{- toYaml .Values.jobResources | nindent 2 }}
env:
  - { name: GRAMME_NODE, value: "{{ include "gramme.name" . }}:7400" }
  {{- if .Values.auth.enabled }}
  - { name: GRAMME_TOKEN_FILE, value: /etc/gramme/client/admin-token }
  {{- end }}
  {{- if .Values.tls.enabled }}
  - { name: GRAMME_TLS_CA, value: /etc/gramme/client/ca.crt }
  {{- end }}
volumeMounts:
  - { name: client, mountPath: /etc/gramme/client, readOnly: true }
{{- end -}}

{{- define "gramme.clientVolume" -}}
- name: client
  {{- if or .Values.auth.enabled .Values.tls.enabled }}
  projected:
    defaultMode: 288 # 0440
    sources:
      {{- if .Values.auth.enabled }}
      - secret:
          name: {{ include "gramme.authSecret" . }}
          items: [{ key: admin-token, path: admin-token }]
      {{- end }}
      {{- if .Values.tls.enabled }}
      - secret:
          name: {{ include "gramme.caSecret" . }}
          items: [{ key: ca.crt, path: ca.crt }]
      {{- end }}
  {{- else }}
  emptyDir: {}
  {{- end }}
{{- end -}}

{{- define "gramme.backupLabels" -}}
{{ include "gramme.releaseLabels" . }}
app.kubernetes.io/component: backup
{{- end -}}

{{/*
The fields of a pod that uses the backup's location. The argument has the chart's context as `root`,
the `command` of the CLI, and its further `args`.
*/}}
{{- define "gramme.archivePod" -}}
{{- $backup := .root.Values.backup -}}
{{- $args := prepend .args ($backup.s3.url | default (printf "/backups/%s" (include "gramme.name" .root))) -}}
{{- if $backup.encryptionKeySecret -}}
  {{- $args = concat $args (list "--encryption-key-file" "/etc/gramme/backup/key") -}}
{{- end -}}
{{ include "gramme.pod" .root }}
{{- with $backup.s3.serviceAccountName }}
serviceAccountName: {{ quote . }}
{{- end }}
automountServiceAccountToken: false
containers:
  - name: {{ .command }}
    command: [gramme, {{ .command }}]
    args: {{ toJson $args }}
    {{- with $backup.s3.existingSecret }}
    envFrom: [{ secretRef: { name: {{ quote . }} } }]
    {{- end }}
    {{- include "gramme.clientContainer" .root | nindent 4 }}
      - { name: tmp, mountPath: /tmp }
      {{- if $backup.claimName }}
      - { name: backups, mountPath: /backups, readOnly: {{ eq .command "restore" }} }
      {{- end }}
      {{- if $backup.encryptionKeySecret }}
      - { name: backup-key, mountPath: /etc/gramme/backup, readOnly: true }
      {{- end }}
volumes:
  {{- include "gramme.clientVolume" .root | nindent 2 }}
  - { name: tmp, emptyDir: {} }
  {{- with $backup.claimName }}
  - { name: backups, persistentVolumeClaim: { claimName: {{ quote . }} } }
  {{- end }}
  {{- with $backup.encryptionKeySecret }}
  - name: backup-key
    secret: { secretName: {{ quote . }}, defaultMode: 288 } # 0440
  {{- end }}
{{- end -}}
