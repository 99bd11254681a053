{{- if .Values.backup.enabled }}
{{- $name := include "gramme.name" . }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  {{- include "gramme.metadata" (dict "root" .) | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ int .Values.backup.deadlineSeconds }}
      template:
        metadata:
          {{- include "gramme.metadata" (dict "root" . "component" "backup") | nindent 10 }}
        spec:
          {{- include "gramme.pod" . | nindent 10 }}
          automountServiceAccountToken: false
          restartPolicy: Never
          containers:
            - name: backup
              command:
                - node
                - --input-type=module
                - --eval
                - | {{- .Files.Get "files/backup.mjs" | trim | nindent 18 }}
              args:
                - /backups/{{ $name }}
                - "{{ int .Values.backup.keep }}"
                - "{{ int .Values.backup.deadlineSeconds }}"
              {{- include "gramme.clientContainer" . | nindent 14 }}
                - { name: backups, mountPath: /backups }
          volumes:
            {{- include "gramme.clientVolume" . | nindent 12 }}
            - name: backups
              persistentVolumeClaim: { claimName: {{ .Values.backup.claimName | quote }} }
{{- end }}
