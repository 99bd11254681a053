/** gRPC server reflection, which describes the services to tools that have no .proto files. */
import { createRegistry, type DescFile, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";

/** The request shape of both `v1` and `v1alpha`, which differ only in their message names. */
interface ReflectionRequest {
  readonly host: string;
  readonly messageRequest:
    | {
        readonly case:
          | "listServices"
          | "fileByFilename"
          | "fileContainingSymbol"
          | "allExtensionNumbersOfType";
        readonly value: string;
      }
    | { readonly case: "fileContainingExtension"; readonly value: object }
    | { readonly case: undefined };
}

type MessageResponse =
  | { case: "listServicesResponse"; value: { service: { name: string }[] } }
  | { case: "fileDescriptorResponse"; value: { fileDescriptorProto: Uint8Array[] } }
  | { case: "errorResponse"; value: { errorCode: number; errorMessage: string } };

interface ReflectionResponse {
  validHost: string;
  messageResponse: MessageResponse;
}

export class Reflection {
  readonly #files: ReadonlyMap<string, DescFile>;
  readonly #registry: ReturnType<typeof createRegistry>;
  readonly #services: readonly string[];

  constructor(files: readonly DescFile[]) {
    const all = withDependencies(files);
    this.#files = new Map(all.map((file) => [file.proto.name, file]));
    this.#registry = createRegistry(...all);
    this.#services = all.flatMap(({ services }) => services.map(({ typeName }) => typeName));
  }

  async *respond(requests: AsyncIterable<ReflectionRequest>): AsyncGenerator<ReflectionResponse> {
    for await (const { host, messageRequest } of requests) {
      yield { validHost: host, messageResponse: this.#responseFor(messageRequest) };
    }
  }

  #responseFor(request: ReflectionRequest["messageRequest"]): MessageResponse {
    switch (request.case) {
      case "listServices": {
        const service = this.#services.map((name) => ({ name }));
        return { case: "listServicesResponse", value: { service } };
      }
      case "fileByFilename":
        return fileResponse(this.#files.get(request.value), request.value);
      case "fileContainingSymbol":
        return fileResponse(this.#fileOf(request.value), request.value);
      // The schemas define no extensions.
      case "fileContainingExtension":
      case "allExtensionNumbersOfType":
        return errorResponse(Code.NotFound, "this server defines no extensions");
      case undefined:
        return errorResponse(
          Code.InvalidArgument,
          "the reflection request is empty or of an unknown kind",
        );
    }
  }

  /**
   * Returns the file that defines a symbol. A method, field or enum value resolves through its
   * parent.
   */
  #fileOf(symbol: string): DescFile | undefined {
    const parent = symbol.slice(0, Math.max(0, symbol.lastIndexOf(".")));
    const found = this.#registry.get(symbol) ?? this.#registry.get(parent);
    return found?.kind === "extension" ? undefined : found?.file;
  }
}

/** Includes all dependencies, so that the client needs no further requests. */
function fileResponse(file: DescFile | undefined, name: string): MessageResponse {
  if (file === undefined) return errorResponse(Code.NotFound, `${name} was not found`);
  const fileDescriptorProto = withDependencies([file]).map(({ proto }) =>
    toBinary(FileDescriptorProtoSchema, proto),
  );
  return { case: "fileDescriptorResponse", value: { fileDescriptorProto } };
}

function errorResponse(errorCode: Code, errorMessage: string): MessageResponse {
  return { case: "errorResponse", value: { errorCode, errorMessage } };
}

/** Returns the files followed by their transitive dependencies, without duplicates. */
function withDependencies(files: readonly DescFile[]): readonly DescFile[] {
  const all = new Set(files);
  for (const file of all) for (const needed of file.dependencies) all.add(needed);
  return [...all];
}
