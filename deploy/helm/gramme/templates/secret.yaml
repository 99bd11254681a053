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
  {{- $entry := dict "grants" $allowed }}
  {{- range $at, $serial := dig $token (list 1) ($.Values.auth.serials | default dict) }}
  {{- $key := printf "%s-token.%d" $token (int $serial) }}
  {{- $value := get $old $key | b64dec | default (printf "gramme_%s_%s" $token (randAlphaNum 43)) }}
  {{- $_ := set $entry (ternary "hash" "secondHash" (eq $at 0)) (sha256sum $value) }}
  {{ $key }}: {{ $value | b64enc | quote }}
  {{- if eq $at 0 }}
  {{ $token }}-token: {{ $value | b64enc | quote }}
  {{- end }}
  {{- end }}
  {{- $_ := set $file $token $entry }}
  {{- end }}
  {{- end }}
  tokens: {{ toJson $file | b64enc | quote }}
{{- end }}
