/**
 * The client library's `update` in virtual time: read, modify, and write with the context of the
 * read.
 *
 * The library's own rules decide which write to send and when to start over. Each read and write is
 * a separate operation in the history and may be retried.
 */
import type { Instant } from "../../core/base/instant.ts";
import { UpdateRetries, writeKindFor } from "../../core/retry/update-retries.ts";
import type { ClientOperation } from "./client-operation.ts";
import type { Client } from "./client.ts";
import type { OperationOptions } from "./clients.ts";

export interface UpdateDeps {
  readonly client: Client;
  readonly key: string;
  readonly options: OperationOptions;
  /** Returns the value to write in this round, or undefined to delete the key. */
  readonly change: (round: number) => string | undefined;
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

  constructor(deps: UpdateDeps) {
    const { options, clock } = deps;
    const { retries = 0, timeoutMs = 0 } = options;
    this.#deps = deps;
    this.#rounds = new UpdateRetries(retries);
    this.#deadlineAt = timeoutMs === 0 ? Infinity : clock.now + timeoutMs;
  }

  start(): void {
    const { client, key } = this.#deps;
    this.#round++;
    const read = client.get(key, this.#options());
    this.#whenDone(read, () => this.#onRead(read));
  }

  #onRead(read: ClientOperation): void {
    const { client, key, change } = this.#deps;
    if (read.entry.status !== "ok" || this.#isExpired) return this.#deps.onDone(read);
    const value = change(this.#round);
    const kind = writeKindFor(value !== undefined, read.entry.returned!.length);
    if (kind === "none") return this.#deps.onDone(read);
    const options = { ...this.#options(), context: read.context };
    const write = kind === "put" ? client.put(key, value!, options) : client.delete(key, options);
    this.#whenDone(write, () => this.#onWritten(write));
  }

  #onWritten(write: ClientOperation): void {
    const { status, code } = write.entry;
    const shouldRestart = status !== "ok" && this.#rounds.shouldRetry(code!);
    if (!shouldRestart || this.#isExpired) return this.#deps.onDone(write);
    this.start();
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
