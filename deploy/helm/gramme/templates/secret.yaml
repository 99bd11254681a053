{{- /* The volumes outlive the release, so Helm keeps their credentials too. */ -}}
{{- if not .Values.auth.existingSecret }}
{{- $name := include "gramme.authSecret" . }}
{{- $old := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- $grants := merge (dict "admin" (list "admin" "read *" "write *") "metrics" (list "monitor")) (.Values.auth.tokens | default dict) }}
{{- $file := dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "gramme.metadata" (dict "root" . "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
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
