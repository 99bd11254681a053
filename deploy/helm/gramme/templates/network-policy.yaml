{{- if .Values.networkPolicy.enabled }}
# Egress stays open, because the addresses of DNS and the API server differ between clusters.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "gramme.name" . }}
  {{- include "gramme.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "gramme.nodeLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "gramme.releaseLabels" . | nindent 14 }}
        {{- with .Values.networkPolicy.clients }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      ports:
        {{- range $name, $port := include "gramme.ports" . | fromYaml }}
        {{- $isPerProcess := or (eq $name "native") (and (eq $name "redis-cluster") (not (dig "redis" "clusterPublished" "" $.Values.config))) }}
        {{- range until (ternary (int $.Values.processes) 1 $isPerProcess) }}
        - port: {{ add $port . }}
        {{- end }}
        {{- end }}
{{- end }}
