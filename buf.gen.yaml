# erasable_syntax emits enums as plain objects, which Node.js can run without compiling.
version: v2
clean: true
plugins:
  - local: protoc-gen-es
    out: src/gateway/grpc/generated
    opt: [target=ts, import_extension=ts, erasable_syntax=true]
