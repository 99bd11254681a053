{{- $name := include "gramme.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-headless
  {{- include "gramme.metadata" (dict "root" . "component" "discovery") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other before they are ready, and while they hand over their data.
  publishNotReadyAddresses: true
  selector: {{- include "gramme.nodeLabels" . | nindent 4 }}
  ports:
    - { name: native, port: 7400, targetPort: native }
    - { name: http, port: 7480, targetPort: http }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "gramme.metadata" (dict "root" . "annotations" .Values.service.annotations) | nindent 2 }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "gramme.nodeLabels" . | nindent 4 }}
  ports:
    {{- range $port, $number := include "gramme.ports" . | fromYaml }}
    - { name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }} }
    {{- end }}
