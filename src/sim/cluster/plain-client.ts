/**
 * Sends commands on plain keys, and keeps the contexts of their replies. `Simulation.history`
 * records each get, put and delete, also inside a batch or an update.
 */
import { assert } from "../../core/base/assert.ts";
import type { Random } from "../../core/base/random.ts";
import type { ClientOperation } from "./client-operation.ts";
import type { Client } from "./client.ts";
import type { OperationOptions } from "./clients.ts";
import { type SimulatedCommand, keysOf, type PlainWrite } from "./commands.ts";
import { withSuffix } from "./index-history.ts";
import type { Simulation } from "./simulation.ts";
import { Update } from "./update.ts";

/** The number of contexts that a client retains per key. */
export const CONTEXTS_MAX = 4;

interface PlainOptions extends OperationOptions {
  /** One for each key of the command. */
  readonly contexts: readonly Uint8Array[];
  /** Whether a put or a delete reads its own context first. */
  readonly isUpdate: boolean;
}

export class PlainClient {
  /** The contexts received for each key, newest last. */
  readonly contexts: Map<string, readonly Uint8Array[]> = new Map();
  readonly #sim: Simulation;
  readonly #client: Client;
  readonly #backoffRandom: Random;

  constructor(sim: Simulation, name: string, backoffRandom: Random) {
    this.#sim = sim;
    this.#client = sim.client(name);
    this.#backoffRandom = backoffRandom;
  }

  send(command: SimulatedCommand, options: PlainOptions, onDone: () => void): void {
    const finish = ({ entry }: ClientOperation): void => {
      for (const [at, key] of keysOf(command).entries()) {
        const { sealed } = entry.batch?.[at] ?? entry;
        if (sealed.length === 0) continue;
        this.contexts.set(key, [...(this.contexts.get(key) ?? []), sealed].slice(-CONTEXTS_MAX));
      }
      onDone();
    };
    if (options.isUpdate && (command.kind === "put" || command.kind === "delete")) {
      return this.#update(command, options, finish);
    }
    const started = this.#start(command, options);
    // An immediate rejection completes the operation before `onDone` can be set.
    if (started.isDone) finish(started);
    else started.onDone = () => finish(started);
  }

  /** Disables retries. */
  close(): void {
    this.#client.close();
  }

  #start(command: SimulatedCommand, options: PlainOptions): ClientOperation {
    const client = this.#client;
    const context = options.contexts[0]!;
    if (command.kind === "get") return client.get(command.key, options);
    if (command.kind === "delete") return client.delete(command.key, { ...options, context });
    if (command.kind === "put") {
      const { key, value, ttlMs = 0 } = command;
      return client.put(key, value, { ...options, context, ttlMs });
    }
    assert(command.kind === "batch", "a {} cannot use plain keys", command.kind);
    const writes = command.commands.map((write, at) => {
      return { value: undefined, ...write, context: options.contexts[at]! };
    });
    return client.atomicBatch(writes, options);
  }

  #update(write: PlainWrite, options: PlainOptions, onDone: (last: ClientOperation) => void): void {
    new Update({
      client: this.#client,
      key: write.key,
      options,
      // A round that starts over has stored nothing, but each round still uses a unique value.
      change: (round) => (write.kind === "put" ? withSuffix(write.value, `+${round}`) : undefined),
      random: this.#backoffRandom,
      clock: this.#sim,
      onDone,
    }).start();
  }
}
