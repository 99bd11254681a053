/**
 * Refuses a request with a field that this node does not know. Protobuf would skip the field, and
 * the call would then run without an option on which its client relies.
 */
import { isMessage, type Message } from "@bufbuild/protobuf";
import type { Interceptor } from "@connectrpc/connect";
import { GrammeError } from "../../client/request/gramme-error.ts";

export const unknownFieldInterceptor: Interceptor = (next) => (request) => {
  if (request.stream) return next({ ...request, message: checkEach(request.message) });
  assertKnownFields(request.message);
  return next(request);
};

async function* checkEach<Each extends Message>(
  messages: AsyncIterable<Each>,
): AsyncGenerator<Each> {
  for await (const message of messages) {
    assertKnownFields(message);
    yield message;
  }
}

/** Checks a request, and the messages directly in it, such as its options. */
export function assertKnownFields(request: Message): void {
  // The standard services, such as Health, stay open to the newer clients of other projects.
  if (!request.$typeName.startsWith("gramme.")) return;
  for (const part of [request, ...(Object.values(request) as unknown[])]) {
    if (!isMessage(part) || part.$unknown === undefined) continue;
    const problem = `${part.$typeName} has no field with the number ${part.$unknown[0]!.no}`;
    const remedy =
      "Remove the field, and generate the client from the schemas of this node's version";
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  }
}
