/**
 * The client library's `update` of a linearizable bucket in virtual time: read, modify, and write
 * if the key is unchanged.
 *
 * The library's own policy decides when to start over. Each read and write is a separate operation
 * in the history and may be retried. Unlike the library, it reads again after every conflict,
 * because the checkers need the values that a write replaces. As in the library, the first read is
 * unconfirmed if a retry is allowed.
 */
import type { Instant } from "../../core/base/instant.ts";
import type { Random } from "../../core/base/random.ts";
import { utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import { ABSENT_VERSION } from "../../core/model/crdt/key-version.ts";
import { callOf } from "../../core/commands/command.ts";
import { CLEAR, REPLACE } from "../../core/commands/keys.ts";
import { commandItem } from "../../core/protocol/atomic-batch.ts";
import { ConflictRetries } from "../../core/retry/conflict-retries.ts";
import type { ClientOperation } from "./client-operation.ts";
import type { Client } from "./client.ts";
import type { OperationOptions } from "./clients.ts";

export interface UpdateDeps {
  readonly client: Client;
  readonly key: string;
  readonly options: OperationOptions;
  /** Returns the value to write in this round, or undefined to delete the key. */
  readonly change: (round: number, siblings: readonly string[]) => string | undefined;
  /** Draws the ID for its turns. */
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
  readonly #rounds: ConflictRetries;
  readonly #deadlineAt: Instant;
  #round = 0;
  #readAt: Instant = 0;

  constructor(deps: UpdateDeps) {
    const { options, clock } = deps;
    const { retries = 0, timeoutMs = 0 } = options;
    this.#deps = deps;
    this.#rounds = new ConflictRetries(retries, deps.random.fraction());
    this.#deadlineAt = timeoutMs === 0 ? Infinity : clock.now + timeoutMs;
  }

  start(): void {
    const { client, key } = this.#deps;
    this.#readAt = this.#deps.clock.now;
    const isUnconfirmed = this.#round === 0 && (this.#deps.options.retries ?? 0) > 0;
    const read = client.get(key, { ...this.#options(), isUnconfirmed });
    this.#whenDone(read, () => {
      if (read.entry.status === "ok") this.#write(read);
      else this.#deps.onDone(read);
    });
  }

  #write(read: ClientOperation): void {
    const { client, key, change } = this.#deps;
    if (this.#isExpired) return this.#deps.onDone(read);
    const { entry, outcome } = read;
    const value = change(++this.#round, entry.returned!);
    if (value === undefined && outcome!.kind !== "found") {
      return entry.isUnconfirmed ? this.start() : this.#deps.onDone(read);
    }
    const version = outcome!.kind === "found" ? outcome!.version! : ABSENT_VERSION;
    const siblings = outcome!.kind === "found" ? outcome!.siblings : [];
    const expectedValues = siblings.map((sibling) => utf8Decode(sibling.value) ?? "(not text)");
    // The checkers take the expiry of a value from its own history entry, so none is inherited.
    const call =
      value === undefined
        ? callOf(CLEAR, undefined)
        : callOf(REPLACE, { value: utf8Encode(value), ttlMs: Infinity });
    const item = commandItem(entry.key, call);
    const turn = this.#rounds.afterRun(this.#deps.clock.now - this.#readAt);
    const batch = { checks: [{ key: entry.key, version }], items: [item], turn };
    const sent = client.writeForUpdate(key, value, { batch, expectedValues }, this.#options());
    this.#whenDone(sent, () => this.#onWritten(sent));
  }

  #onWritten(write: ClientOperation): void {
    const { clock, onDone } = this.#deps;
    if (write.entry.code !== "CONFLICT") return onDone(write);
    if (!this.#rounds.afterConflict()) return onDone(write);
    clock.after(0, () => (this.#isExpired ? onDone(write) : this.start()));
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
