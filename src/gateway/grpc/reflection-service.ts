/**
 * Reflection: which services there are and how their messages look, for tools that were given no
 * schemas.
 */
import { createRegistry, type DescFile, toBinary } from "@bufbuild/protobuf";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";

/** What `v1` and `v1alpha` have in common, which is all but the names of their messages. */
interface Asked {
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

type Answer =
  | { case: "listServicesResponse"; value: { service: { name: string }[] } }
  | { case: "fileDescriptorResponse"; value: { fileDescriptorProto: Uint8Array[] } }
  | { case: "errorResponse"; value: { errorCode: number; errorMessage: string } };

interface Told {
  validHost: string;
  messageResponse: Answer;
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

  async *answer(requests: AsyncIterable<Asked>): AsyncGenerator<Told> {
    for await (const { host, messageRequest } of requests) {
      yield { validHost: host, messageResponse: this.#answerTo(messageRequest) };
    }
  }

  #answerTo(asked: Asked["messageRequest"]): Answer {
    switch (asked.case) {
      case "listServices": {
        const service = this.#services.map((name) => ({ name }));
        return { case: "listServicesResponse", value: { service } };
      }
      case "fileByFilename":
        return toldFile(this.#files.get(asked.value), asked.value);
      case "fileContainingSymbol":
        return toldFile(this.#fileOf(asked.value), asked.value);
      // There are none.
      case "fileContainingExtension":
      case "allExtensionNumbersOfType":
        return refusal(Code.NotFound, "there are no extensions");
      case undefined:
        return refusal(Code.InvalidArgument, "the request asks for nothing that is known here");
    }
  }

  /** Of a method, a field or a value: that of what it belongs to. */
  #fileOf(symbol: string): DescFile | undefined {
    const parent = symbol.slice(0, Math.max(0, symbol.lastIndexOf(".")));
    const found = this.#registry.get(symbol) ?? this.#registry.get(parent);
    return found?.kind === "extension" ? undefined : found?.file;
  }
}

/** With all that it needs, so that nobody has to ask again. */
function toldFile(file: DescFile | undefined, name: string): Answer {
  if (file === undefined) return refusal(Code.NotFound, `there is no ${name}`);
  const fileDescriptorProto = withDependencies([file]).map(({ proto }) =>
    toBinary(FileDescriptorProtoSchema, proto),
  );
  return { case: "fileDescriptorResponse", value: { fileDescriptorProto } };
}

function refusal(errorCode: Code, errorMessage: string): Answer {
  return { case: "errorResponse", value: { errorCode, errorMessage } };
}

/** Each once, and whoever is needed behind who needs it. */
function withDependencies(files: readonly DescFile[]): readonly DescFile[] {
  const all = new Set(files);
  for (const file of all) for (const needed of file.dependencies) all.add(needed);
  return [...all];
}
