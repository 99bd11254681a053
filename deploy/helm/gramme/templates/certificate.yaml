{{- /*
All pods of a StatefulSet mount the same Secrets, so one certificate has the identity of each pod.
It includes pods that do not exist yet, so that scaling does not wait for a new certificate.
*/ -}}
{{- if .Values.tls.certManager.enabled }}
{{- $name := include "gramme.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $domain := printf "%s.svc.%s" $namespace .Values.clusterDomain }}
{{- $addresses := list "127.0.0.1" }}
{{- $hosts := list "localhost" $name (printf "%s.%s" $name $namespace) (printf "%s.%s.svc" $name $namespace)
  (printf "%s.%s" $name $domain) (printf "*.%s-headless.%s" $name $domain) }}
{{- range .Values.tls.hosts }}
  {{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $hosts = append $hosts . }}{{ end }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ $name }}
  {{- include "gramme.metadata" (dict "root" .) | nindent 2 }}
spec:
  secretName: {{ include "gramme.caSecret" . }}
  issuerRef: {{- toYaml .Values.tls.certManager.issuerRef | nindent 4 }}
  {{- $ttl := .Values.tls.ttl }}
  duration: {{ mul (regexFind "[0-9]+" $ttl | atoi) (ternary 24 1 (hasSuffix "d" $ttl)) }}h
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
  usages: [digital signature, server auth, client auth]
  commonName: {{ $name }}
  dnsNames: {{- toYaml $hosts | nindent 4 }}
  ipAddresses: {{- toYaml $addresses | nindent 4 }}
  uris:
    {{- range until (int .Values.tls.certManager.podsMax) }}
    - "gramme:{{ $.Values.cluster.name }}/node/{{ $name }}-{{ . }}"
    {{- end }}
{{- end }}
