/**
 * Runs in which clients change a few maps alongside the normal workload, for
 * `gramme sim --collections`. Rows, groups and pages are tiny, so that a dozen fields span many
 * chunks and a clear takes several writes.
 *
 *     drawn from the seed   network, storage, clients, fault kinds and rates
 *     overridden            a shorter normal workload; frequent anti-entropy; a large enough lease
 */
import type { Random } from "../../core/base/random.ts";
import { utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import { partPath } from "../../core/model/crdt/data-type.ts";
import { type MutationStep, encodeMutation } from "../../core/model/crdt/mutation.ts";
import { NO_EXPIRY_CHECK, encodeQuery, visibleParts } from "../../core/model/crdt/query.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { type ClientRequest, clientRequest } from "../../core/protocol/requests.ts";
import { findUnsettled } from "../checks/collections.ts";
import type { Client } from "../cluster/client.ts";
import { keyIn } from "../cluster/clients.ts";
import type { CollectionAction, CollectionEntry } from "../cluster/collection-history.ts";
import type { Simulation } from "../cluster/simulation.ts";
import type { RunOptions } from "./swarm.ts";

const CLIENTS = 3;
const STEPS_MAX = 300;
const PLAIN_OPERATIONS_MAX = 100;
/** The clients move on to another key after this many steps, because a delete excuses much. */
const STEPS_PER_KEY = 50;
const FIELDS = 14;
const COUNTERS = 2;
const TTL_MS_MAX = 1_500;
const LEASE_BLOCK_MIN = 32;
/** No read repairs the chunk tombstones of a key that has become small. */
const ANTI_ENTROPY_INTERVAL_MS = 30_000;

export function withCollections(drawn: RunOptions): RunOptions {
  const { simulation, workload } = drawn;
  const { seed, leaseBlock = LEASE_BLOCK_MIN } = simulation;
  return {
    ...drawn,
    hasCollections: true,
    simulation: {
      ...simulation,
      leaseBlock: Math.max(leaseBlock, LEASE_BLOCK_MIN),
      config: { ...simulation.config, antiEntropyIntervalMs: ANTI_ENTROPY_INTERVAL_MS },
      collections: {
        rowLimits: { parts: 1 + (seed % 3), bytes: 1_024, removalRows: 3 },
        groupRows: 3,
        pageRows: 2,
        pageBytes: 128,
        idleMs: seed % 2 === 0 ? 300 : 60_000,
        checkDelayMs: 300,
      },
    },
    workload: {
      ...workload,
      operationsMax: Math.min(workload.operationsMax, PLAIN_OPERATIONS_MAX),
    },
  };
}

type Request = Pick<ClientRequest, "operation"> & Partial<ClientRequest>;

export class CollectionWorkload {
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #thinkMsMean: number;
  readonly #reader: Client;
  /** The number of additions to each key. */
  readonly #additions: Map<Key, number> = new Map();
  #steps = 0;

  constructor(sim: Simulation, random: Random, safetyMs: number) {
    this.#sim = sim;
    this.#random = random;
    this.#thinkMsMean = (safetyMs * CLIENTS) / STEPS_MAX / 2;
    this.#reader = sim.client("collection-reader", { bypassThrottle: true });
  }

  start(): void {
    for (let number = 1; number <= CLIENTS; number++) this.#think(this.#sim.client(`m${number}`));
  }

  /** Whether the replicas of all collections agree, and every marker matches its chunks. */
  get isSettled(): boolean {
    return [...this.#additions.keys()].every((key) => findUnsettled(this.#sim, key) === undefined);
  }

  /** Reads every collection through each of its replicas, from all of them. */
  readAll(): void {
    for (const key of this.#additions.keys()) this.#read(key);
  }

  /** Like `readAll`, to repair the collections that are not settled. */
  readDivergent(): void {
    const sim = this.#sim;
    for (const key of this.#additions.keys()) {
      if (!sim.isConverged(key) || findUnsettled(sim, key) !== undefined) this.#read(key);
    }
  }

  #read(key: Key): void {
    for (const node of this.#sim.replicas(key)) {
      this.#send(this.#reader, key, node, [], { ...queryOf(), r: "all", forwarded: true });
    }
  }

  #think(client: Client): void {
    this.#sim.after(this.#random.exponential(this.#thinkMsMean), () => this.#step(client));
  }

  #step(client: Client): void {
    const sim = this.#sim;
    const random = this.#random;
    if (sim.phase !== "safety" || this.#steps >= STEPS_MAX) return;
    const key = keyIn("overwrite", `map${Math.floor(this.#steps++ / STEPS_PER_KEY)}`);
    if (!this.#additions.has(key)) this.#additions.set(key, 0);
    const node = random.pick(random.chance(0.7) ? sim.replicas(key) : sim.nodes);
    const [actions, request] = this.#draw(key, node);
    // A request that counts as forwarded runs on this replica, so that coordinators compete.
    const forwarded = random.chance(0.2);
    const w = random.chance(0.1) ? "one" : "quorum";
    const levels = { r: "quorum", pr: "quorum", w, pw: w, forwarded } as const;
    this.#send(client, key, node, actions, { ...request, ...levels });
    this.#think(client);
  }

  #draw(key: Key, node: NodeId): readonly [readonly CollectionAction[], Request] {
    const random = this.#random;
    const draw = random.integer(100);
    if (draw < 30) return [[], { ...queryOf(), session: random.chance(0.2) }];
    if (draw < 32) return [[{ kind: "clear" }], { operation: "delete" }];
    if (draw < 33) return [[{ kind: "replace" }], { operation: "put", value: utf8Encode("text") }];
    if (draw < 34) {
      const untilMs = Math.ceil(this.#sim.wallMs(node)) + 1 + random.integer(TTL_MS_MAX);
      return mutationOf([{ kind: "expire", untilMs }]);
    }
    const actions = new Map<string, CollectionAction>();
    for (let count = 1 + random.integer(3); count > 0; count--) {
      const action = this.#drawChange(key, draw < 50, actions.size);
      if (!actions.has(action.field)) actions.set(action.field, action);
    }
    return mutationOf([...(draw === 99 ? [{ kind: "clear" } as const] : []), ...actions.values()]);
  }

  #drawChange(key: Key, isRemoval: boolean, index: number): CollectionAction & { field: string } {
    const number = this.#random.integer(FIELDS + COUNTERS);
    const field = number < FIELDS ? `v${number}` : `n${number}`;
    if (isRemoval) return { kind: "remove", field };
    if (number < FIELDS) return { kind: "put", field, value: `${this.#steps}.${index}` };
    const bit = this.#additions.get(key)!;
    this.#additions.set(key, bit + 1);
    return { kind: "add", field, bit };
  }

  #send(
    client: Client,
    key: Key,
    node: string,
    actions: readonly CollectionAction[],
    request: Request,
  ): void {
    const sim = this.#sim;
    const wallMs = Math.min(...sim.replicas(key).map((each) => sim.wallMs(each)));
    const operation = client.send(clientRequest({ ...request, key }), node);
    const entry: CollectionEntry = { entry: operation.entry, actions, wallMs, fields: undefined };
    sim.collectionHistory.push(entry);
    const onDone = (): void => {
      const { outcome } = operation;
      if (request.operation !== "query" || outcome?.kind !== "parts") return;
      const parts = visibleParts(decodeRecord(outcome.parts)!, "hash", NO_EXPIRY_CHECK);
      entry.fields = new Map([...parts].map(([name, value]) => [name, utf8Decode(value)!]));
    };
    if (operation.isDone) onDone();
    else operation.onDone = onDone;
  }
}

function queryOf(): Request {
  return { operation: "query", value: encodeQuery({ dataType: "hash", paths: undefined }) };
}

function mutationOf(
  actions: readonly CollectionAction[],
): readonly [readonly CollectionAction[], Request] {
  const value = encodeMutation({ dataType: "hash", steps: actions.map(stepOf) });
  return [actions, { operation: "mutate", value }];
}

function stepOf(action: CollectionAction): MutationStep {
  if (action.kind === "expire") return { kind: "expire-at", untilMs: action.untilMs };
  if (!("field" in action)) return { kind: "clear" };
  const path = partPath("hash", action.field);
  if (action.kind === "remove") return { kind: "remove", path };
  if (action.kind === "put") {
    return { kind: "put", path, value: utf8Encode(action.value), when: "always" };
  }
  return { kind: "add", path, amount: Number(1n << BigInt(action.bit)), isInteger: true };
}
