{{- if .Values.backup.enabled }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "gramme.name" . }}-backup
  {{- include "gramme.metadata" (dict "root" .) | nindent 2 }}
spec:
  # A stopped cluster has nothing to back up.
  replicas: {{ min 1 (int .Values.replicaCount) }}
  # An archive has one writer at a time.
  strategy: { type: Recreate }
  selector:
    matchLabels: {{- include "gramme.backupLabels" . | nindent 6 }}
  template:
    metadata:
      {{- include "gramme.metadata" (dict "root" . "component" "backup") | nindent 6 }}
    spec:
      {{- $args := list "--follow" "--base-interval" .Values.backup.baseInterval "--retention" .Values.backup.retention }}
      {{- include "gramme.archivePod" (dict "root" . "command" "backup" "args" $args) | nindent 6 }}
{{- end }}
