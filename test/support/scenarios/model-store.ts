/** The real calls, queue and runs of the TypeScript client, in front of a `ModelServer`. */
import type { AnyOptions } from "#src/client/request/call-options.ts";
import { CallQueue } from "#src/client/request/call-queue.ts";
import { CallRuns } from "#src/client/request/call-runs.ts";
import { Call, type CallScope, type SuccessOutcome } from "#src/client/request/call.ts";
import { GrammeError } from "#src/client/request/gramme-error.ts";
import { binaryToBytes, bytesToBinary } from "#src/core/base/utf8.ts";
import { callOf, redisSignature } from "#src/core/commands/command.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { type ClientRequest, clientRequest } from "#src/core/protocol/requests.ts";
import { retryBudget } from "#src/core/retry/retries.ts";
import type { ModelServer } from "./model-server.ts";

const APPEND = redisSignature("append", "write");

/** A value, a length, the kind of another outcome, or a dash and the code of an error. */
export type CallResult = string | number | null;

/** A line is `get KEY`, `del KEY`, `set KEY VALUE` or `append KEY VALUE`. */
export function requestOf(line: string, bucket = "db0"): ClientRequest {
  const [name, userKey, argument = ""] = line.split(" ");
  const [key, value] = [keyOf(bucket, userKey!), binaryToBytes(argument)];
  if (name === "set") return clientRequest({ operation: "put", key, value });
  if (name !== "append") return clientRequest({ operation: name === "get" ? name : "delete", key });
  return clientRequest({ operation: "mutate", key, body: callOf(APPEND, [value]) });
}

export class ModelStore {
  readonly scope: CallScope;
  readonly queue: CallQueue;
  /** The result of each call so far, which is undefined until the call has ended. */
  readonly results: (CallResult | undefined)[] = [];
  readonly #model: ModelServer;

  constructor(model: ModelServer, inFlightMax = 1_024) {
    this.#model = model;
    const limits = { inFlightMax, inFlightBytesMax: 2 ** 30, drainMs: 0 };
    const queue = (this.queue = new CallQueue(limits, model.clock));
    const base = { backend: model, retryBudget: retryBudget(), queue, isClosed: false };
    this.scope = { ...base, runs: new CallRuns(base, queue) };
  }

  start(request: ClientRequest, options: AnyOptions = {}, onEnded?: () => void): void {
    const at = this.results.push(undefined) - 1;
    const resolve = (result: CallResult): void => {
      this.results[at] = this.results[at] === undefined ? result : "the call has ended twice";
      onEnded?.();
    };
    const reject = (error: unknown): void => {
      resolve(GrammeError.is(error) ? `-${error.code}` : String(error));
    };
    new Call(this.scope, request, options, { read: resultOf, resolve, reject }).start();
  }

  /** Makes the calls in one turn. They are for a grouped bucket, which has one partition. */
  async send(...lines: readonly string[]): Promise<void> {
    for (const line of lines) this.start(requestOf(line));
    await this.#model.untilQuiet();
  }
}

function resultOf(done: SuccessOutcome): CallResult {
  if (done.kind === "found") return bytesToBinary(done.siblings[0]!.value);
  if (done.kind === "reply") return done.reply as number;
  return done.kind === "not-found" ? null : done.kind;
}
