# The gRPC schemas. `npm run proto` lints them and generates their code.
version: v2
modules:
  - path: proto
lint:
  use: [STANDARD]
  # Service names stay short: `gramme.v1.KV`, not `gramme.v1.KVService`.
  except: [SERVICE_SUFFIX]
  # The standard gRPC schemas have fixed names.
  ignore: [proto/grpc]
breaking:
  use: [FILE]
