/**
 * Runs in which clients change a few collections of all types alongside the normal workload, for
 * `gramme sim --collections`. Rows, groups and pages are tiny, so that a dozen parts span many
 * chunks and a clear takes several writes.
 *
 *     drawn from the seed   network, storage, clients, fault kinds and rates
 *     overridden            a shorter normal workload; frequent anti-entropy; a large enough lease
 */
import type { Random } from "../../core/base/random.ts";
import { utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import type { Part } from "../../core/model/crdt/answer.ts";
import { type DataType, partPath } from "../../core/model/crdt/data-type.ts";
import {
  type MutationStep,
  decodeMutation,
  encodeMutation,
} from "../../core/model/crdt/mutation.ts";
import { encodeQuery } from "../../core/model/crdt/query.ts";
import type { Selection } from "../../core/model/crdt/selection.ts";
import { type Key, headerKeyOf } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { type ClientRequest, clientRequest } from "../../core/protocol/requests.ts";
import type { CallOutcome } from "../../core/retry/call-outcome.ts";
import { findUnsettled } from "../checks/collections.ts";
import type { Client } from "../cluster/client.ts";
import type { ClientOperation } from "../cluster/client-operation.ts";
import { keyIn } from "../cluster/clients.ts";
import type { CollectionAction, CollectionEntry } from "../cluster/collection-history.ts";
import type { Simulation } from "../cluster/simulation.ts";
import type { RunOptions } from "./swarm.ts";

const CLIENTS = 3;
const STEPS_MAX = 300;
const PLAIN_OPERATIONS_MAX = 100;
/** The clients move on to another key after this many steps, because a delete excuses much. */
const STEPS_PER_KEY = 50;
const TYPES = ["hash", "hash", "set", "sorted-set", "sorted-set", "list", "list"] as const;
/** The parts of maps and sorted sets: 14 values and 2 counters. */
const NAMES = Array.from({ length: 16 }, (_, at) => (at < 14 ? `v${at}` : `n${at}`));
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

export type Levels = Pick<Request, "r" | "pr" | "w" | "pw" | "forwarded">;

/** A request for one collection, with the changes that it is meant to make. */
export interface DrawnRequest {
  readonly key: Key;
  readonly actions: readonly CollectionAction[];
  readonly request: Request;
}

export class CollectionWorkload {
  protected readonly random: Random;
  readonly #types: Map<Key, DataType> = new Map();
  readonly #sim: Simulation;
  readonly #thinkMsMean: number;
  readonly #reader: Client;
  /** The number of additions to each key. */
  readonly #additions: Map<Key, number> = new Map();
  #steps = 0;

  constructor(sim: Simulation, random: Random, safetyMs: number) {
    this.#sim = sim;
    this.random = random;
    this.#thinkMsMean = (safetyMs * CLIENTS) / STEPS_MAX / 2;
    this.#reader = sim.client("collection-reader", { bypassThrottle: true });
  }

  start(): void {
    for (let number = 1; number <= CLIENTS; number++) this.#think(this.#sim.client(`m${number}`));
  }

  /** Adds a collection of another workload to those that are read and must settle. */
  track(key: Key, dataType: DataType): void {
    this.#types.set(key, dataType);
  }

  /** Whether the replicas of all collections agree, and every marker matches its chunks. */
  get isSettled(): boolean {
    return [...this.#types.keys()].every((key) => findUnsettled(this.#sim, key) === undefined);
  }

  /** Reads every collection through each of its replicas, from all of them. */
  readAll(): void {
    for (const key of this.#types.keys()) this.#read(key);
  }

  /** Like `readAll`, to repair the collections that are not settled. */
  readDivergent(): void {
    const sim = this.#sim;
    // A hint waits for a read if its target has a damaged chunk that no other replica stores.
    const hinted = new Set(sim.hints.map(({ key }) => headerKeyOf(key)));
    for (const key of this.#types.keys()) {
      const isSettled = sim.isConverged(key) && findUnsettled(sim, key) === undefined;
      if (!isSettled || hinted.has(key)) this.#read(key);
    }
  }

  #read(key: Key): void {
    for (const node of this.#sim.replicas(key)) {
      const read = { key, actions: [], request: queryOf(this.#types.get(key)!) };
      this.#send(this.#reader, node, read, { r: "all", forwarded: true });
    }
  }

  #think(client: Client): void {
    this.#sim.after(this.random.exponential(this.#thinkMsMean), () => this.#step(client));
  }

  #step(client: Client): void {
    const sim = this.#sim;
    const random = this.random;
    if (sim.phase !== "safety" || this.#steps >= STEPS_MAX) return;
    const key = keyIn("overwrite", this.nameOf(Math.floor(this.#steps++ / STEPS_PER_KEY)));
    if (!this.#types.has(key)) this.#types.set(key, random.pick(TYPES));
    const node = random.pick(random.chance(0.7) ? sim.replicas(key) : sim.nodes);
    const [actions, request] = this.#draw(key, node);
    // A request that counts as forwarded runs on this replica, so that coordinators compete.
    const forwarded = random.chance(0.2);
    const w = random.chance(0.1) ? "one" : sim.config.w;
    const levels = { r: sim.config.r, pr: "quorum", w, pw: w, forwarded } as const;
    this.submit(client, node, { key, actions, request }, levels);
    this.#think(client);
  }

  #draw(key: Key, node: NodeId): readonly [readonly CollectionAction[], Request] {
    const random = this.random;
    const dataType = this.#types.get(key)!;
    const draw = random.integer(100);
    if (draw < 30) return [[], { ...queryOf(dataType), session: random.chance(0.2) }];
    if (draw < 32) return [[{ kind: "clear" }], { operation: "delete" }];
    if (draw < 33) return [[{ kind: "replace" }], { operation: "put", value: utf8Encode("text") }];
    const actions: CollectionAction[] = draw === 99 ? [{ kind: "clear" }] : [];
    if (draw < 34) {
      const untilMs = Math.ceil(this.#sim.wallMs(node)) + 1 + random.integer(TTL_MS_MAX);
      actions.push({ kind: "expire", untilMs });
    } else if (dataType !== "hash" && draw < (dataType === "sorted-set" ? 44 : 50)) {
      const [removals, step] = this.#drawSelection(dataType, draw < 36);
      return [removals, mutationOf(dataType, [step])];
    } else {
      for (let count = 1 + random.integer(3); count > 0; count--) {
        const action = this.#drawChange(key, draw < 50, actions.length);
        const isRepeated = actions.some((each) => "field" in each && each.field === action.field);
        if (!isRepeated) actions.push(action);
      }
    }
    return [actions, changeOf(dataType, actions)];
  }

  /** Draws a pop, or the removal of a range. */
  #drawSelection(
    dataType: DataType,
    isRange: boolean,
  ): readonly [readonly CollectionAction[], MutationStep] {
    const random = this.random;
    if (isRange && dataType === "sorted-set" && random.chance(0.7)) {
      const min = { name: random.pick(NAMES) };
      const actions = NAMES.filter((name) => name >= min.name).map(
        (field) => ({ kind: "remove", field }) as const,
      );
      return [actions, { kind: "remove-range", range: { by: "name", min } }];
    }
    const count = 1 + random.integer(3);
    const range = { by: "rank", start: 0, stop: -1, reverse: random.chance(0.5) } as const;
    const select: Selection =
      dataType === "set"
        ? { kind: "sample", count, seed: this.#steps }
        : { kind: "range", range: { ...range, limit: count } };
    return [
      [{ kind: "trim" }],
      isRange
        ? { kind: "remove-range", range: { ...range, start: count } }
        : { kind: "pop", select },
    ];
  }

  #drawChange(key: Key, isRemoval: boolean, index: number): CollectionAction & { field: string } {
    const dataType = this.#types.get(key)!;
    const value = `${this.#steps}.${index}`;
    if (dataType === "set") return { kind: "put", field: value, value };
    if (dataType === "list") {
      return {
        kind: "put",
        field: value,
        value,
        end: this.random.pick(["first", "last"] as const),
      };
    }
    const field = this.random.pick(NAMES);
    if (isRemoval) return { kind: "remove", field };
    if (field.startsWith("v")) return { kind: "put", field, value };
    const bit = this.#additions.get(key) ?? 0;
    this.#additions.set(key, bit + 1);
    return { kind: "add", field, bit };
  }

  /** Two seeds in five use keys with one partition key, of which each extends the previous one. */
  protected nameOf(number: number): string {
    if (this.#sim.settings.seed % 5 < 3) return `collection${number}`;
    const tuple = Array.from({ length: number }, (_, at) => (at % 2 === 0 ? "collection" : at));
    return number === 0 ? "collection" : JSON.stringify(tuple);
  }

  protected submit(client: Client, node: string, drawn: DrawnRequest, levels: Levels): void {
    this.#send(client, node, drawn, levels);
  }

  #send(client: Client, node: string, drawn: DrawnRequest, levels: Levels): void {
    const request = clientRequest({ ...drawn.request, ...levels, key: drawn.key });
    this.record(client.send(request, node), [drawn], (outcome) => [outcome]);
  }

  /** Adds the requests that an operation carries to the history, and later their outcomes. */
  protected record(
    operation: ClientOperation,
    requests: readonly DrawnRequest[],
    split: (outcome: CallOutcome) => readonly CallOutcome[],
  ): void {
    const sim = this.#sim;
    const clocksOf = (key: Key): number[] => sim.replicas(key).map((each) => sim.wallMs(each));
    const latestOf = (key: Key): number =>
      Math.max(...sim.replicas(key).map((each) => sim.latestWallMs(each)));
    const entries = requests.map(({ key, actions }): CollectionEntry => {
      const [wallMs, latestWallMs] = [Math.min(...clocksOf(key)), latestOf(key)];
      return { key, entry: operation.entry, actions, wallMs, latestWallMs, fields: undefined };
    });
    sim.collectionHistory.push(...entries);
    const onDone = (): void => {
      if (operation.entry.status !== "ok") return;
      for (const entry of entries) {
        entry.wallMs = Math.min(entry.wallMs, ...clocksOf(entry.key));
        entry.latestWallMs = Math.max(entry.latestWallMs, latestOf(entry.key));
      }
      for (const [at, outcome] of split(operation.outcome!).entries()) {
        this.#recordOutcome(entries[at]!, requests[at]!.request, outcome);
      }
    };
    if (operation.isDone) onDone();
    else operation.onDone = onDone;
  }

  #recordOutcome(entry: CollectionEntry, request: Request, outcome: CallOutcome): void {
    if (outcome.kind === "failed") entry.actions = [];
    if (outcome.kind !== "parts") return;
    const isRead = request.operation === "query";
    const kinds = isRead ? [] : decodeMutation(request.value!)!.steps.map(({ kind }) => kind);
    if (!isRead && kinds[0] !== "pop" && kinds.join() !== "add") return;
    entry.fields = fieldsOf(outcome.parts, this.#types.get(entry.key)!);
    if (isRead) entry.size = outcome.summary.size;
    if (kinds[0] !== "pop") return;
    entry.actions = [...entry.fields.keys()].map((field) => ({ kind: "remove", field }));
  }
}

export function fieldsOf(parts: readonly Part[], dataType: DataType): ReadonlyMap<string, string> {
  return new Map(
    parts.map(([name, bytes]) => {
      const value = dataType === "set" ? name : utf8Decode(bytes)!;
      return [dataType === "list" ? value : name, value];
    }),
  );
}

/** A sorted set is read by rank, which uses its index of scores. */
export function queryOf(dataType: DataType): Request {
  const select = { kind: "range", range: { by: "rank", start: 0, stop: -1 } } as const;
  const query = dataType === "sorted-set" ? { dataType, select } : { dataType };
  return { operation: "query", value: encodeQuery(query) };
}

export function changeOf(dataType: DataType, actions: readonly CollectionAction[]): Request {
  return mutationOf(
    dataType,
    actions.map((action) => stepOf(dataType, action)),
  );
}

function mutationOf(dataType: DataType, steps: readonly MutationStep[]): Request {
  return { operation: "mutate", value: encodeMutation({ dataType, steps }) };
}

function stepOf(dataType: DataType, action: CollectionAction): MutationStep {
  if (action.kind === "expire") return { kind: "expire-at", untilMs: action.untilMs };
  if (!("field" in action)) return { kind: "clear" };
  const path = partPath(dataType, action.field);
  if (action.kind === "remove") return { kind: "remove", path };
  if (action.kind === "put") {
    const { end } = action;
    const value = utf8Encode(dataType === "set" ? "" : action.value);
    return end === undefined
      ? { kind: "put", path, value, when: "always" }
      : { kind: "push", end, value };
  }
  return { kind: "add", path, amount: Number(1n << BigInt(action.bit)), arithmetic: "integer" };
}
