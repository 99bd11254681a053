/**
 * The client library's `update` in virtual time: read, modify, and write if the key is unchanged.
 *
 * The library's own rules decide which write to send and when to start over. Each read and write is
 * a separate operation in the history and may be retried.
 */
import type { Instant } from "../../core/base/instant.ts";
import type { Random } from "../../core/base/random.ts";
import { utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import type { Answer } from "../../core/model/crdt/answer.ts";
import { encodeMutation } from "../../core/model/crdt/mutation.ts";
import { encodeQuery } from "../../core/model/crdt/query.ts";
import { failed, type Outcome, type PartsOutcome } from "../../core/protocol/outcomes.ts";
import {
  UpdateRetries,
  valuesToUpdate,
  updateSteps,
  wasApplied,
} from "../../core/retry/update-retries.ts";
import type { RecordedEntry } from "./history.ts";
import type { ClientOperation } from "./client-operation.ts";
import type { Client } from "./client.ts";
import type { OperationOptions } from "./clients.ts";

export interface UpdateDeps {
  readonly client: Client;
  readonly key: string;
  readonly options: OperationOptions;
  /** Returns the value to write in this round, or undefined to delete the key. */
  readonly change: (round: number, siblings: readonly string[]) => string | undefined;
  /** Draws the backoff. */
  readonly random: Random;
  readonly clock: UpdateClock;
  /** Called once with the last operation. */
  readonly onDone: (last: ClientOperation) => void;
}

export interface UpdateClock {
  readonly now: Instant;
  after(ms: number, action: () => void): void;
}

export class Update {
  readonly #deps: UpdateDeps;
  readonly #rounds: UpdateRetries;
  readonly #deadlineAt: Instant;
  #round = 0;
  /** The state of the key according to the last read or conflict. */
  #seen: Answer | undefined = undefined;

  constructor(deps: UpdateDeps) {
    const { options, clock } = deps;
    const { retries = 0, timeoutMs = 0 } = options;
    this.#deps = deps;
    this.#rounds = new UpdateRetries(retries);
    this.#deadlineAt = timeoutMs === 0 ? Infinity : clock.now + timeoutMs;
  }

  start(): void {
    const { client, key } = this.#deps;
    const query = {
      operation: "query",
      value: encodeQuery({ dataType: "text", paths: undefined }),
      interpret: (outcome: PartsOutcome, entry: RecordedEntry) => this.#asGet(outcome, entry),
    } as const;
    const read = client.sendForUpdate("get", { key }, query, this.#options());
    this.#whenDone(read, () => {
      if (read.entry.status === "ok") this.#write(read);
      else this.#deps.onDone(read);
    });
  }

  /** `source` is the read or the conflict that returned the state to update. */
  #write(source: ClientOperation): void {
    const { client, key, change } = this.#deps;
    if (this.#isExpired) return this.#deps.onDone(source);
    const value = change(++this.#round, source.entry.returned!);
    // The checkers take the expiry of a value from its own history entry, so none is inherited.
    const seen = this.#seen!;
    const steps = updateSteps(seen, value === undefined ? undefined : utf8Encode(value), Infinity);
    if (steps === undefined) return this.#deps.onDone(source);
    const mutation = {
      operation: "mutate",
      value: encodeMutation({ dataType: "text", steps }),
      expectedValues: valuesToUpdate(seen, "siblings").map(textOf),
      interpret: (outcome: PartsOutcome, entry: RecordedEntry) =>
        this.#asWrite(seen, outcome, entry),
    } as const;
    const options = { ...this.#options(), context: source.context };
    const operation = value === undefined ? "delete" : "put";
    const sent = client.sendForUpdate(operation, { key, value }, mutation, options);
    this.#whenDone(sent, () => this.#onWritten(sent));
  }

  #onWritten(write: ClientOperation): void {
    const { clock, random, onDone } = this.#deps;
    if (write.entry.code !== "CONFLICT") return onDone(write);
    const wait = this.#rounds.afterConflict(random.fraction());
    if (wait === undefined) return onDone(write);
    if (wait === "now") return this.#write(write);
    clock.after(wait, () => (this.#isExpired ? onDone(write) : this.start()));
  }

  #asGet(outcome: PartsOutcome, { mode }: RecordedEntry): Outcome {
    const { context, receipt } = (this.#seen = outcome);
    const siblings = valuesToUpdate(outcome, mode).map((value) => ({ value, writtenMs: 0 }));
    if (siblings.length === 0) return { kind: "not-found", context, receipt };
    return { kind: "found", siblings, context, receipt };
  }

  #asWrite(seen: Answer, outcome: PartsOutcome, entry: RecordedEntry): Outcome {
    const { context, receipt } = (this.#seen = outcome);
    if (wasApplied(seen, outcome)) {
      if (entry.operation === "put") return { kind: "stored", context, receipt };
      return { kind: "deleted", existed: true, context, receipt };
    }
    entry.returned = valuesToUpdate(this.#seen, entry.mode).map(textOf);
    return failed("CONFLICT", "the key has changed since the read", { context });
  }

  /** True if the client is closed or the update's deadline has passed. */
  get #isExpired(): boolean {
    return this.#deps.client.isClosed || this.#deadlineAt <= this.#deps.clock.now;
  }

  #options(): OperationOptions {
    const { options, clock } = this.#deps;
    if (this.#deadlineAt === Infinity) return options;
    return { ...options, timeoutMs: Math.ceil(this.#deadlineAt - clock.now) };
  }

  #whenDone(operation: ClientOperation, next: () => void): void {
    if (operation.isDone) next();
    else operation.onDone = () => this.#deps.clock.after(0, next);
  }
}

function textOf(value: Uint8Array): string {
  return utf8Decode(value) ?? "(not text)";
}
