{{- /*
Helm cannot create certificates with the URI that identifies a node, so `gramme certs` creates the
CA, and each pod issues its own certificate. These objects exist only while the hook runs.
*/ -}}
{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) (not .Values.tls.certManager.enabled) }}
{{- $name := include "gramme.caSecret" . }}
{{- $hook := dict "helm.sh/hook" "pre-install,pre-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  {{- include "gramme.metadata" (dict "root" . "annotations" $hook) | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  {{- include "gramme.metadata" (dict "root" . "annotations" $hook) | nindent 2 }}
rules:
  # RBAC cannot limit `create` to one name. The job can neither read nor change a Secret.
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  {{- include "gramme.metadata" (dict "root" . "annotations" $hook) | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects: [{ kind: ServiceAccount, name: {{ $name }} }]
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  {{- include "gramme.metadata" (dict "root" . "annotations" (merge (dict "helm.sh/hook-weight" "1") $hook)) | nindent 2 }}
spec:
  backoffLimit: 3
  template:
    metadata:
      {{- include "gramme.metadata" (dict "root" . "component" "ca") | nindent 6 }}
    spec:
      {{- include "gramme.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      restartPolicy: Never
      initContainers:
        - name: create
          {{- include "gramme.container" . | nindent 10 }}
          resources: {{- toYaml .Values.jobResources | nindent 12 }}
          args: [certs, init, /etc/gramme/ca, "--cluster={{ .Values.cluster.name }}"]
          volumeMounts: [{ name: ca, mountPath: /etc/gramme/ca }]
      containers:
        - name: store
          {{- include "gramme.container" . | nindent 10 }}
          resources: {{- toYaml .Values.jobResources | nindent 12 }}
          command:
            - node
            - --input-type=module
            - --eval
            - | {{- .Files.Get "files/store-ca.mjs" | trim | nindent 14 }}
          args: [{{ $name }}, /etc/gramme/ca]
          env:
            - name: NODE_EXTRA_CA_CERTS
              value: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
          volumeMounts: [{ name: ca, mountPath: /etc/gramme/ca, readOnly: true }]
      volumes:
        - name: ca
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
{{- end }}
