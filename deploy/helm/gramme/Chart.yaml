apiVersion: v2
name: gramme
description: A leaderless, replicated key-value store
type: application
version: 0.1.0
# Earlier versions do not always replace the deleted claim of a pending pod.
kubeVersion: ">=1.28.0-0"
