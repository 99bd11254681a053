# The values from which `npm run manifests` generates gramme.yaml. A file in a repository must not
# contain credentials, so you create these Secrets yourself. See docs/how-to/deploy-kubernetes.md.
auth:
  existingSecret: gramme-auth
tls:
  existingSecret: gramme-ca
