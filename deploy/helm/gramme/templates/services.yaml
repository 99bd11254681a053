{{- $name := include "gramme.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-headless
  labels: {{- include "gramme.labels" . | nindent 4 }}
    app.kubernetes.io/component: discovery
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
  labels: {{- include "gramme.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- include "gramme.nodeLabels" . | nindent 4 }}
  ports:
    {{- range $port, $number := include "gramme.ports" . | fromYaml }}
    - { name: {{ $port }}, port: {{ $number }}, targetPort: {{ $port }} }
    {{- end }}
