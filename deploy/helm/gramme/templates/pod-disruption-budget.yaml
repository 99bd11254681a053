apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "gramme.name" . }}
  {{- include "gramme.metadata" (dict "root" .) | nindent 2 }}
spec:
  # Any two nodes may hold replicas of the same key, however large the cluster is.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "gramme.nodeLabels" . | nindent 6 }}
