{{- $name := include "gramme.name" . }}
{{- if .Values.monitoring.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- include "gramme.metadata" (dict "root" . "labels" .Values.monitoring.labels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "gramme.releaseLabels" . | nindent 6 }}
      app.kubernetes.io/component: discovery
  endpoints:
    - port: http
      # The address of a pod changes with every restart, and its name does not.
      relabelings:
        - { action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance }
      {{- if .Values.auth.enabled }}
      authorization:
        credentials: { name: {{ include "gramme.authSecret" . }}, key: metrics-token }
      {{- end }}
      {{- if eq (include "gramme.tlsMode" .) "required" }}
      scheme: https
      tlsConfig:
        serverName: {{ $name }}
        ca:
          secret: { name: {{ include "gramme.caSecret" . }}, key: ca.crt }
      {{- end }}
{{- end }}
{{- if .Values.monitoring.prometheusRule }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  {{- include "gramme.metadata" (dict "root" . "labels" .Values.monitoring.labels) | nindent 2 }}
spec: {{- .Files.Get "files/alerts.yaml" | trim | nindent 2 }}
    {{- if .Values.backup.enabled }}
    - name: gramme-backup
      rules:
        - alert: GrammeBackupMissing
          expr: absent(gramme_backup_age_seconds{namespace="{{ .Release.Namespace }}"})
          for: 6h
          labels: { severity: warning }
          annotations:
            summary: "The continuous backup has nothing that it can restore."
            runbook: docs/reference/alerts.md#grammebackuptooold
    {{- end }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  {{- include "gramme.metadata" (dict "root" . "labels" (merge (dict "grafana_dashboard" "1") .Values.monitoring.labels)) | nindent 2 }}
data:
  gramme.json: | {{- .Files.Get "files/dashboard.json" | trim | nindent 4 }}
{{- end }}
