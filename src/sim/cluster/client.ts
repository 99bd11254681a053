/**
 * A simulated client. Each operation returns a handle immediately, which is filled in as virtual
 * time passes.
 *
 * @example
 * ```ts
 * const read = sim.client("c1").get("cart");
 * sim.runFor(100);
 * sim.client("c1").put("cart", "book", { context: read.context, w: "all" });
 * ```
 */
import type { RatioBudget } from "../../core/base/ratio-budget.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import { Throttle } from "../../core/retry/throttle.ts";
import type { CommandCall } from "../../core/commands/command.ts";
import type { RangeQuery } from "../../core/protocol/range.ts";
import type { ClientRequest, OperationKind } from "../../core/protocol/requests.ts";
import type { ClientState, ClientOperation, UpdateRequest } from "./client-operation.ts";
import type { BatchInput, Caller, Clients, OperationOptions } from "./clients.ts";
import { redisCall } from "./command-calls.ts";

/** A simulated client. Create one with `Simulation.client`. */
export class Client implements ClientState {
  /** The name of the client in the history. */
  readonly name: string;
  /** True after `close`. */
  isClosed = false;
  /** Limits retries to a fraction of the requests. */
  readonly retryBudget: RatioBudget = retryBudget();
  /** Rejects requests locally while nodes are overloaded. Undefined with `bypassThrottle`. */
  readonly throttle: Throttle | undefined;
  readonly #clients: Clients;
  readonly #defaults: OperationOptions;

  /** `defaults` apply to every operation that does not override them. */
  constructor(clients: Clients, name: string, defaults: OperationOptions) {
    this.#clients = clients;
    this.name = name;
    this.#defaults = defaults;
    this.throttle = defaults.bypassThrottle === true ? undefined : new Throttle();
  }

  /** Starts a read of the key. */
  get(key: string, options?: OperationOptions): ClientOperation {
    return this.#start("get", key, undefined, options);
  }

  /** Starts a write of the value. */
  put(key: string, value: string, options?: OperationOptions): ClientOperation {
    return this.#start("put", key, value, options);
  }

  /** Starts a delete of the key. */
  delete(key: string, options?: OperationOptions): ClientOperation {
    return this.#start("delete", key, undefined, options);
  }

  /** Starts a read of one page of a range. `prefix` is a JSON array such as `["ada"]`. */
  range(prefix: string, query: RangeQuery, options?: OperationOptions): ClientOperation {
    return this.#start("range", prefix, query, options);
  }

  /** Starts an atomic batch. */
  atomicBatch(writes: readonly BatchInput[], options?: OperationOptions): ClientOperation {
    return this.#clients.startBatch(this, writes, { ...this.#defaults, ...options });
  }

  /** Adds to a counter. */
  add(key: string, amount: number, options?: OperationOptions): ClientOperation {
    return this.#start("mutate", key, redisCall("incrby", amount), options);
  }

  /** Resets a counter. */
  reset(key: string, options?: OperationOptions): ClientOperation {
    return this.#start("mutate", key, redisCall("getdel"), options);
  }

  /** Sets the TTL of a whole key, like the Redis command PEXPIRE. */
  expire(key: string, ms: number, options?: OperationOptions): ClientOperation {
    return this.#start("mutate", key, redisCall("pexpire", ms), options);
  }

  /** Starts the write of an `Update`, which is a delete if there is no value. */
  writeForUpdate(
    key: string,
    value: string | undefined,
    update: UpdateRequest,
    options: OperationOptions,
  ): ClientOperation {
    const operation = value === undefined ? "delete" : "put";
    const merged = { ...this.#defaults, ...options };
    return this.#clients.start(this, operation, { key, value, options: merged, update });
  }

  /** Sends a request that the caller has built. By default it is not retried. */
  send(request: ClientRequest, node: string, retries: number | "default" = 0): ClientOperation {
    return this.#clients.send(this, request, node, retries === "default" ? undefined : retries);
  }

  /** Lets `caller` perform a request. The history names `node`, but the caller chooses its own. */
  sendThrough(caller: Caller, request: ClientRequest, node: string): ClientOperation {
    return this.#clients.send(this, request, node, undefined, caller);
  }

  /** Disables retries. Attempts that are in flight still complete. */
  close(): void {
    this.isClosed = true;
  }

  #start(
    operation: OperationKind,
    key: string,
    value: string | CommandCall | RangeQuery | undefined,
    options: OperationOptions | undefined,
  ): ClientOperation {
    const merged = options === undefined ? this.#defaults : { ...this.#defaults, ...options };
    return this.#clients.start(this, operation, { key, value, options: merged });
  }
}
