apiVersion: v1
kind: Pod
metadata:
  name: {{ include "gramme.name" . }}-test
  {{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation" }}
  {{- include "gramme.metadata" (dict "root" . "component" "test" "annotations" $hook) | nindent 2 }}
spec:
  {{- include "gramme.pod" . | nindent 2 }}
  automountServiceAccountToken: false
  restartPolicy: Never
  containers:
    - name: test
      command:
        - sh
        - -ec
        - |
          export GRAMME_BUCKET=helm-test
          gramme status
          gramme put probe written --ttl 10min
          value=$(gramme get probe --raw)
          test "$value" = written
          gramme delete probe
      {{- include "gramme.clientContainer" . | nindent 6 }}
  volumes: {{- include "gramme.clientVolume" . | nindent 4 }}
