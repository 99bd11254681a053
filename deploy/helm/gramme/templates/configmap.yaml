apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "gramme.name" . }}
  {{- include "gramme.metadata" (dict "root" .) | nindent 2 }}
data:
  gramme.yaml: | {{- include "gramme.config" . | nindent 4 }}
  {{- range $pod, $flags := .Values.recovery }}
  {{- if $flags }}
  {{ $pod }}.flags: |
    {{ join " " $flags }}
  {{- end }}
  {{- end }}
