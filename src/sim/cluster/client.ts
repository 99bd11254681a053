/**
 * The verbs of one client, as a test's author would say them.
 *
 *     const read = sim.client("c1").get("cart");
 *     ...
 *     sim.client("c1").put("cart", "book", { context: read.context, w: "all" });
 *
 * Every verb answers a handle at once; time must pass before it is filled in.
 */
import type { RatioBudget } from "../../core/base/ratio-budget.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import { Throttle } from "../../core/retry/throttle.ts";
import type { MutationStep } from "../../core/model/crdt/mutation.ts";
import { encodeMutation } from "../../core/model/crdt/mutation.ts";
import type { OperationKind } from "../../core/protocol/requests.ts";
import type { ClientState, ClientOperation } from "./client-operation.ts";
import type { Clients, OperationOptions } from "./clients.ts";

export class Client implements ClientState {
  readonly name: string;
  isClosed = false;
  readonly retryBudget: RatioBudget = retryBudget();
  readonly throttle: Throttle | undefined;
  readonly #clients: Clients;
  readonly #defaults: OperationOptions;

  /** What `usual` says holds for every operation whose own options do not say another. */
  constructor(clients: Clients, name: string, defaults: OperationOptions) {
    this.#clients = clients;
    this.name = name;
    this.#defaults = defaults;
    this.throttle = defaults.bypassThrottle === true ? undefined : new Throttle();
  }

  get(key: string, options?: OperationOptions): ClientOperation {
    return this.#start("get", key, undefined, options);
  }

  put(key: string, value: string, options?: OperationOptions): ClientOperation {
    return this.#start("put", key, value, options);
  }

  delete(key: string, options?: OperationOptions): ClientOperation {
    return this.#start("delete", key, undefined, options);
  }

  /** Adds to a counter. */
  add(key: string, amount: number, options?: OperationOptions): ClientOperation {
    return this.#change(key, { kind: "add", path: "", amount, isInteger: true }, options);
  }

  /** A counter begins anew. */
  reset(key: string, options?: OperationOptions): ClientOperation {
    return this.#change(key, { kind: "clear" }, options);
  }

  /** What is under way ends, and is not tried again. */
  close(): void {
    this.isClosed = true;
  }

  #change(key: string, step: MutationStep, options: OperationOptions | undefined): ClientOperation {
    const change = encodeMutation({ dataType: "text", steps: [step] });
    return this.#start("mutate", key, change, options);
  }

  #start(
    operation: OperationKind,
    key: string,
    value: string | Uint8Array | undefined,
    options: OperationOptions | undefined,
  ): ClientOperation {
    const merged = options === undefined ? this.#defaults : { ...this.#defaults, ...options };
    return this.#clients.start(this, operation, { key, value, options: merged });
  }
}
