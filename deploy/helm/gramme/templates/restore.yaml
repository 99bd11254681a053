{{- /*
This job is rendered with `helm template` and is never part of a release, because an upgrade could
then repeat the restore.
*/ -}}
{{- if .Values.restore.enabled }}
apiVersion: batch/v1
kind: Job
metadata:
  generateName: {{ include "gramme.name" . }}-restore-
  {{- include "gramme.metadata" (dict "root" . "component" "restore") | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      {{- include "gramme.metadata" (dict "root" . "component" "restore") | nindent 6 }}
    spec:
      restartPolicy: Never
      {{- if .Values.backup.claimName }}
      # A ReadWriteOnce volume can be shared only on one machine.
      affinity:
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "gramme.backupLabels" . | nindent 20 }}
      {{- end }}
      {{- include "gramme.archivePod" (dict "root" . "command" "restore" "args" .Values.restore.args) | nindent 6 }}
{{- end }}
