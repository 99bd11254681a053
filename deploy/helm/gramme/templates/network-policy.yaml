{{- if .Values.networkPolicy.enabled }}
# Egress stays open, because the addresses of DNS and the API server differ between clusters.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "gramme.name" . }}
  labels: {{- include "gramme.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "gramme.nodeLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "gramme.labels" . | nindent 14 }}
        {{- with .Values.networkPolicy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        {{- range include "gramme.ports" . | fromYaml }}
        - port: {{ . }}
        {{- end }}
{{- end }}
