{{- if not .Values.auth.existingSecret }}
{{- $name := include "gramme.authSecret" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- $grants := merge (dict "admin" (list "admin" "read *" "write *") "metrics" (list "monitor")) (.Values.auth.tokens | default dict) }}
{{- $file := dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "gramme.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, so their credentials do too.
    helm.sh/resource-policy: keep
data:
  secret: {{ get $old "secret" | default (randAlphaNum 43 | b64enc) | quote }}
  {{- range $token, $allowed := $grants }}
  {{- if $allowed }}
  {{- $key := printf "%s-token" $token }}
  {{- $value := get $old $key | b64dec | default (printf "gramme_%s_%s" $token (randAlphaNum 43)) }}
  {{- $_ := set $file $token (dict "hash" (sha256sum $value) "grants" $allowed) }}
  {{ $key }}: {{ $value | b64enc | quote }}
  {{- end }}
  {{- end }}
  tokens: {{ toJson $file | b64enc | quote }}
{{- end }}
