{{- /* Rules that span several values. This template renders nothing. */ -}}
{{- $name := include "gramme.name" . -}}
{{- $count := int .Values.replicaCount -}}
{{- $replicas := int .Values.cluster.replicas -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,44}$" $name) -}}
  {{- fail (printf "the name %s must start with a letter, and have at most 45 characters and no dots; choose another release name" $name) -}}
{{- end -}}
{{- if and (gt $count 0) (lt $count $replicas) -}}
  {{- fail (printf "replicaCount is %d, but each key needs %d nodes; raise it, or lower cluster.replicas for a new cluster" $count $replicas) -}}
{{- end -}}
{{- if pick (.Values.auth.tokens | default dict) "admin" "metrics" -}}
  {{- fail "the tokens admin and metrics always exist; choose another name in auth.tokens" -}}
{{- end -}}
{{- if and .Values.auth.existingSecret (omit (.Values.auth.tokens | default dict) "app") -}}
  {{- fail "auth.tokens has no effect with auth.existingSecret; add the tokens to that Secret" -}}
{{- end -}}
{{- if and (not .Values.auth.enabled) (omit (.Values.auth.tokens | default dict) "app") -}}
  {{- fail "auth.tokens has no effect with auth.enabled=false; enable authentication, or remove the tokens" -}}
{{- end -}}
{{- range $token, $_ := .Values.auth.serials -}}
  {{- $exists := or (has $token (list "admin" "metrics")) (hasKey ($.Values.auth.tokens | default dict) $token) -}}
  {{- if or $.Values.auth.existingSecret (not $exists) -}}
    {{- fail (printf "the chart does not generate the token %s; remove it from auth.serials" $token) -}}
  {{- end -}}
{{- end -}}
{{- range $pod, $flags := .Values.recovery -}}
  {{- $isPod := regexMatch (printf "^%s-(0|[1-9][0-9]*)$" $name) $pod -}}
  {{- if or (not $isPod) (and $flags $count (ge (splitList "-" $pod | last | atoi) $count)) -}}
    {{- fail (printf "recovery.%s is not a pod of this release; use a name such as %s-0" $pod $name) -}}
  {{- end -}}
  {{- if and (has "--trust-restored-data" $flags) (has "--discard-restored-data" $flags) -}}
    {{- fail (printf "recovery.%s cannot both trust and discard restored data; remove one of the flags" $pod) -}}
  {{- end -}}
{{- end -}}
{{- if lt (int .Values.terminationGracePeriodSeconds) (add .Values.preStopSeconds 30) -}}
  {{- fail "terminationGracePeriodSeconds includes preStopSeconds, and must exceed it by at least 30; raise it" -}}
{{- end -}}
{{- if and (not .Values.tls.enabled) (or .Values.tls.optional .Values.tls.existingSecret .Values.tls.hosts .Values.tls.certManager.enabled) -}}
  {{- fail "tls.optional, tls.existingSecret, tls.hosts and tls.certManager require tls.enabled" -}}
{{- end -}}
{{- if and .Values.cluster.join .Values.tls.enabled (not .Values.tls.existingSecret) (not .Values.tls.certManager.enabled) -}}
  {{- fail "a further region needs the CA of the first one; set tls.existingSecret or tls.certManager" -}}
{{- end -}}
{{- with .Values.tls.certManager -}}
  {{- if ne .enabled (not (empty .issuerRef.name)) -}}
    {{- fail "tls.certManager.enabled and tls.certManager.issuerRef.name require each other; set both" -}}
  {{- end -}}
  {{- if and .enabled $.Values.tls.existingSecret -}}
    {{- fail "tls.existingSecret has no effect with tls.certManager; remove one of the two" -}}
  {{- end -}}
  {{- if and .enabled (gt $count (int .podsMax)) -}}
    {{- fail (printf "the certificate names only %d pods; raise tls.certManager.podsMax" (int .podsMax)) -}}
  {{- end -}}
{{- end -}}
{{- range $key := list "app.kubernetes.io/name" "app.kubernetes.io/instance" "app.kubernetes.io/component" -}}
  {{- if or (hasKey $.Values.commonLabels $key) (hasKey $.Values.podLabels $key) -}}
    {{- fail (printf "the chart selects its pods by the label %s; remove it from commonLabels and podLabels" $key) -}}
  {{- end -}}
{{- end -}}
{{- if dig "storage" "engine" "" (.Values.config | default dict) -}}
  {{- fail "config.storage.engine is managed by the chart; set persistence.engine instead" -}}
{{- end -}}
{{- range .Values.extraEnv -}}
  {{- if regexMatch "^GRAMME_(ID|ADVERTISE|SEEDS|CONFIG|DATA_DIR|ENGINE|PROCESSES|TOKEN_FILE|TLS_.*)$" .name -}}
    {{- fail (printf "the variable %s is managed by the chart; remove it from extraEnv" .name) -}}
  {{- end -}}
{{- end -}}
{{- $backup := .Values.backup -}}
{{- if and (or $backup.enabled .Values.restore.enabled) (eq (empty $backup.claimName) (empty $backup.s3.url)) -}}
  {{- fail "a backup or restore requires either backup.claimName, the name of an existing PersistentVolumeClaim, or backup.s3.url" -}}
{{- end -}}
{{- if and (empty $backup.s3.url) (or $backup.s3.existingSecret $backup.s3.serviceAccountName) -}}
  {{- fail "backup.s3.existingSecret and backup.s3.serviceAccountName require backup.s3.url" -}}
{{- end -}}
{{- if and .Values.restore.enabled .Release.IsUpgrade -}}
  {{- fail "restore.enabled is only for helm template, because every upgrade would repeat the restore" -}}
{{- end -}}

{{- /* Rules for upgrades. They compare with the installed configuration, if there is one. */ -}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace $name -}}
  {{- $old := get .data "gramme.yaml" | fromYaml -}}
  {{- $new := include "gramme.config" $ | fromYaml -}}
  {{- range $key, $value := dict "clusterId" "name" "replicas" "replicas" "partitions" "partitions" -}}
    {{- if ne (toString (get $old $key)) (toString (get $new $key)) -}}
      {{- fail (printf "cluster.%s applies only when the cluster is created; set it back to %v" $value (get $old $key)) -}}
    {{- end -}}
  {{- end -}}
  {{- $processes := dig "processes" 1 $old | int -}}
  {{- if ne $processes (int $.Values.processes) -}}
    {{- fail (printf "processes applies only when the release is installed; set it back to %d" $processes) -}}
  {{- end -}}
  {{- if and (ne (hasKey $old "tls") (hasKey $new "tls")) (not (dig "tls" "optional" false $old)) (not $.Values.tls.optional) -}}
    {{- fail "nodes with and without TLS reject each other; first upgrade with tls.enabled=true and tls.optional=true" -}}
  {{- end -}}
{{- end -}}
