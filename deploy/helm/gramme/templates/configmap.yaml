apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "gramme.name" . }}
  labels: {{- include "gramme.labels" . | nindent 4 }}
data:
  gramme.yaml: | {{- include "gramme.config" . | nindent 4 }}
  {{- range $pod, $flags := .Values.recovery }}
  {{- if $flags }}
  {{ $pod }}.flags: |
    {{ join " " $flags }}
  {{- end }}
  {{- end }}
