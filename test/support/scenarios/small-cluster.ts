/**
 * A few core nodes driven synchronously. Messages and disk completions wait in lists until the test
 * delivers, drops, duplicates or holds them. Runs are deterministic, and only the test advances
 * time.
 *
 *     owners a b c ...   replicate every key, in this order     others x y ...   only forward
 */
import assert from "node:assert/strict";
import { Random } from "#src/core/base/random.ts";
import { parseSipKey, type SipKey } from "#src/core/base/hashes/siphash.ts";
import { LAN_MEMBERSHIP } from "#src/core/cluster/membership/membership-config.ts";
import { DEFAULT_LAYOUT_CONFIG } from "#src/core/cluster/rebalance/layout-config.ts";
import { EpochLease } from "#src/core/model/causality/epoch-lease.ts";
import { type CausalRecord, EMPTY_RECORD } from "#src/core/model/causality/record.ts";
import { sealContext } from "#src/core/model/causality/sealed-context.ts";
import { siblingsOf } from "#src/core/model/causality/register.ts";
import { keyOf, type Key } from "#src/core/model/keys/key.ts";
import {
  type BucketSettings,
  Catalogue,
  DEFAULT_BUCKET,
} from "#src/core/model/buckets/catalogue.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { nodeId, type NodeId } from "#src/core/model/node-id.ts";
import type { CoreEvent } from "#src/core/node/events.ts";
import type { Message } from "#src/core/node/messages.ts";
import { Node } from "#src/core/node/node.ts";
import type { RequestTiming } from "#src/core/protocol/request-timing.ts";
import { DEFAULT_CONFIG, type NodeConfig } from "#src/core/protocol/config.ts";
import type { Effects } from "#src/core/protocol/effects.ts";
import { GOODBYE, hello } from "#src/core/protocol/messages.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import {
  clientRequest,
  type ClientRequest,
  type ClientRequestInit,
} from "#src/core/protocol/requests.ts";
import { DEFAULT_ANTI_ENTROPY_CONFIG } from "#src/core/repair/anti-entropy/config.ts";
import type { CollectionsConfig } from "#src/core/replica/collections/config.ts";
import { decodeRow } from "#src/core/storage/row.ts";
import { DEFAULT_TOMBSTONE_GC_CONFIG } from "#src/core/repair/tombstone-gc/config.ts";
import { DAMAGED, type DiskWriteResult, type RowRead } from "#src/core/storage/engine.ts";
import { MemoryEngine } from "#src/core/storage/memory-engine.ts";
import { NOT_CACHED, RowCache } from "#src/core/storage/row-cache.ts";
import { recordSettings } from "../usage.ts";

export interface Envelope {
  readonly from: string;
  readonly to: string;
  readonly message: Message;
}

/** Selects messages by kind, sender and receiver. */
export interface MessageFilter {
  readonly kind?: Message["kind"];
  readonly from?: string;
  readonly to?: string;
}

export interface ClusterOptions {
  /** Whether the journal entries of a tick share a row. */
  readonly combinesWrites?: boolean;
  readonly owners?: number;
  readonly others?: number;
  readonly config?: Partial<NodeConfig>;
  readonly collections?: Partial<CollectionsConfig>;
  /** The settings of the Dynamo bucket `default`, which has `KEY`. */
  readonly bucket?: BucketSettings;
  /** Replaces `bucket`. Any other bucket is linearizable unless this declares it. */
  readonly catalogue?: Catalogue;
  readonly epochs?: (name: string) => EpochLease;
}

/** Leaves no space for hints by default. `test/simulation/repair/handoff.test.ts` covers them. */
const OWNERS_ONLY: Partial<NodeConfig> = {
  hintBytesMax: 0,
  hintBytesPerTargetMax: 0,
};

export const KEY: Key = keyOf(DEFAULT_BUCKET, "user:7");
export const LINEARIZABLE_KEY: Key = keyOf("orders", "user:7");
export const SECRET: SipKey = parseSipKey(new Uint8Array(16).fill(7));
const PARTITIONS = 16;
const OWNER_NAMES = ["a", "b", "c", "d", "e", "f", "g"];
const OTHER_NAMES = ["x", "y", "z", "u", "v"];

class Member {
  readonly name: string;
  readonly node: Node;
  readonly events: CoreEvent[] = [];
  readonly #cluster: SmallCluster;
  readonly #engine: MemoryEngine;
  readonly #damaged = new Set<Key>();
  /** Disk completions not yet delivered to the node. */
  #completions: [token: number, answer: DiskWriteResult][] = [];
  /** The result that the disk returns for subsequent writes. */
  disk: DiskWriteResult = "durable";
  isDiskHeld = false;
  /** Set by `slowDownReads`. */
  #cache: RowCache | undefined = undefined;
  readonly #loads: (() => void)[] = [];

  constructor(cluster: SmallCluster, name: string, layout: Layout, options: ClusterOptions) {
    this.name = name;
    this.#cluster = cluster;
    this.#engine = new MemoryEngine({ completed: () => {}, failed: () => {} }, { high: 1, low: 2 });
    const config = { ...DEFAULT_CONFIG, ...OWNERS_ONLY, ...recordSettings(options.config) };
    const isSlow = (): boolean => this.#cache !== undefined;
    this.node = new Node({
      id: nodeId(name),
      actor: { high: name.charCodeAt(0), low: -1 },
      address: `${name}:1`,
      generation: 1,
      config,
      membership: LAN_MEMBERSHIP,
      antiEntropy: DEFAULT_ANTI_ENTROPY_CONFIG,
      tombstoneGc: DEFAULT_TOMBSTONE_GC_CONFIG,
      rebalance: DEFAULT_LAYOUT_CONFIG,
      collections: options.collections ?? {},
      layout,
      seeds: [],
      epochs: options.epochs?.(name) ?? EpochLease.forProcess(),
      secret: SECRET,
      random: new Random(name),
      rows: {
        get: (partition, key) => this.row(partition, key),
        get isSlow() {
          return isSlow();
        },
        loadRow: (partition, key, token) => this.#loadRow(partition, key, token),
        scan: (...args) => this.#engine.scan(...args),
        range: (...args) => this.#engine.range(...args),
        keyspaces: (partition) => this.#engine.keyspaces(partition),
        tree: (partition) => this.#engine.tree(partition),
        hasDamagedRows: (partition) =>
          [...this.#damaged].some((key) => layout.partitioner.of(key) === partition),
        scanLeaves: (...args) => this.#engine.scanLeaves(...args),
        scanDue: (...args) => this.#engine.scanDue(...args),
      },
      combinedWrites: {
        beginCombined: () => options.combinesWrites === true,
        endCombined: (last, token) => void this.#effects().persist(last, token),
      },
      effects: this.#effects(),
    });
  }

  row(partition: number, key: Key): RowRead {
    if (this.#damaged.has(key)) return DAMAGED;
    const cached = this.#cache === undefined ? NOT_CACHED : this.#cache.get(partition, key);
    return cached === NOT_CACHED ? this.#engine.get(partition, key) : cached;
  }

  /** Makes the node load its rows from now on. Only `finishLoads` ends a load. */
  slowDownReads(): void {
    this.#cache = new RowCache(Infinity, (token) =>
      this.node.loaded(this.#cluster.now, this.#cluster.now, [token]),
    );
  }

  /** Ends the oldest loads, each with the row that the key had when the load started. */
  finishLoads(count: number = Infinity): void {
    for (const finish of this.#loads.splice(0, count)) finish();
  }

  damage(key: Key): void {
    this.#damaged.add(key);
  }

  isDamaged(key: Key): boolean {
    return this.#damaged.has(key);
  }

  /** Replaces the key's row with bytes that cannot be decoded. */
  scramble(key: Key): void {
    const partition = this.node.layout.partitioner.of(key);
    this.#engine.write([{ partition, key, row: Uint8Array.of(0, 9, 9) }], 0);
  }

  record(key: Key = KEY): CausalRecord {
    const row = this.row(this.node.layout.partitioner.of(key), key);
    assert.notEqual(row, DAMAGED);
    return row instanceof Uint8Array ? decodeRow(row)!.record : EMPTY_RECORD;
  }

  /** Returns the key's values on this node, newest first. */
  values(key: Key = KEY): string[] {
    return siblingsOf(this.record(key), this.#cluster.now).map(({ value }) => textOf(value));
  }

  eventsOf<Kind extends CoreEvent["kind"]>(kind: Kind): Extract<CoreEvent, { kind: Kind }>[] {
    return this.events.filter((event) => event.kind === kind) as Extract<
      CoreEvent,
      { kind: Kind }
    >[];
  }

  /** Delivers pending disk completions to the node, and returns whether there were any. */
  complete(): boolean {
    const completions = this.#completions;
    this.#completions = [];
    for (const [token, result] of completions) {
      this.node.completed(this.#cluster.now, [token], [result]);
    }
    return completions.length > 0;
  }

  /** Like `complete`, with a single input. */
  completeTogether(): void {
    const completions = this.#completions.splice(0);
    const tokens = completions.map(([token]) => token);
    this.node.completed(
      this.#cluster.now,
      tokens,
      completions.map(([, result]) => result),
    );
  }

  #loadRow(partition: number, key: Key, token: number | undefined): boolean {
    const cache = this.#cache!;
    return cache.load(partition, key, token, (load) => {
      const row = this.row(partition, key);
      this.#loads.push(() => cache.finishLoad(load, row));
    });
  }

  #effects(): Effects<Message, CoreEvent> {
    return {
      send: (to, message) => this.#cluster.transit.push({ from: this.name, to, message }),
      reply: (id, outcome, timing) => this.#cluster.onReply(id, outcome, timing),
      emit: (event) => this.events.push(event),
      contact: () => {},
      persist: (writes, token) => {
        this.#completions.push([token, this.disk]);
        if (this.disk === "full") return false;
        for (const { key } of writes) {
          this.#damaged.delete(key);
          this.#cache?.onWrite(key);
        }
        return this.#engine.write(writes, token);
      },
    };
  }
}

export class SmallCluster {
  now = 1000;
  transit: Envelope[] = [];
  readonly members: ReadonlyMap<string, Member>;
  readonly replies: Map<number, Outcome> = new Map();
  readonly timings: Map<number, RequestTiming> = new Map();
  readonly #owners: number;
  readonly #catalogue: Catalogue | undefined;
  #lastRequest = 0;

  constructor(options: ClusterOptions = {}) {
    this.#owners = options.owners ?? 3;
    const { catalogue, bucket } = options;
    this.#catalogue = catalogue ?? (bucket && new Catalogue([[DEFAULT_BUCKET, bucket]]));
    const names = OWNER_NAMES.slice(0, this.#owners);
    names.push(...OTHER_NAMES.slice(0, options.others ?? 0));
    const layout = this.layout(1, names, this.#owners);
    this.members = new Map(names.map((name) => [name, new Member(this, name, layout, options)]));
    for (const one of names) for (const other of names) if (one < other) this.connect(one, other);
    this.run();
  }

  /** Returns a layout in which the first `replicas` nodes own every partition. */
  layout(epoch: number, names: readonly string[], replicas: number, clusterId = "small"): Layout {
    const ids = names.toSorted();
    const row = names.slice(0, replicas).map((name) => ids.indexOf(name));
    return new Layout({
      epoch,
      clusterId,
      catalogue: this.#catalogue,
      strategy: "by-hand",
      replicas,
      partitionCount: PARTITIONS,
      nodes: ids.map((id) => ({ id: nodeId(id), address: `${id}:1`, weight: 1, zone: "" })),
      ownerIndexes: Uint16Array.from(Array.from({ length: PARTITIONS }, () => row).flat()),
    });
  }

  at(name: string): Member {
    const member = this.members.get(name);
    assert.ok(member !== undefined, `no member ${name}`);
    return member;
  }

  connect(one: string, other: string): void {
    for (const [from, to] of [
      [one, other],
      [other, one],
    ] as const) {
      const { layout, tombstoneGc } = this.at(from).node.subsystems;
      const { gcEpoch } = tombstoneGc;
      this.receive(from, to, hello(1, layout.epoch, gcEpoch, { clockMs: this.now, agreedMs: 0 }));
    }
  }

  /** Closes the connection between two nodes and drops the messages in transit between them. */
  disconnect(one: string, other: string): void {
    this.drop({ from: one, to: other });
    this.drop({ from: other, to: one });
    this.receive(one, other, GOODBYE);
    this.receive(other, one, GOODBYE);
  }

  /** Runs a put on b, which a misses. */
  putWithoutA(text: string, key: Key = KEY): void {
    this.disconnect("a", "b");
    this.put("b", text, { key });
    this.connect("a", "b");
    this.run();
  }

  receive(from: string, to: string, message: Message): void {
    this.at(to).node.readClock(this.now, this.now);
    this.at(to).node.receive(this.now, nodeId(from), message);
  }

  /** Starts the timers of all nodes, and lets the commit logs find their voters. */
  start(): this {
    for (const { node } of this.members.values()) node.start(this.now);
    this.runFor(1_000);
    return this;
  }

  /** Submits a request to a node and returns its ID. No messages are delivered yet. */
  submit(
    at: string,
    options: Partial<ClientRequestInit> & Pick<ClientRequest, "operation">,
  ): number {
    return this.submitAll(at, [options])[0]!;
  }

  /** Like `submit`, for requests that arrive together. */
  submitAll(
    at: string,
    all: readonly (Partial<ClientRequestInit> & Pick<ClientRequest, "operation">)[],
  ): number[] {
    const requests = all.map((options) =>
      clientRequest({ key: KEY, wallMs: this.now, ...options, id: ++this.#lastRequest }),
    );
    this.at(at).node.readClock(this.now, this.now);
    this.at(at).node.request(this.now, requests);
    return requests.map(({ id }) => id);
  }

  /** Submits a request, runs until idle and returns the outcome. */
  do(at: string, options: Partial<ClientRequestInit> & Pick<ClientRequest, "operation">): Outcome {
    const id = this.submit(at, options);
    this.run();
    // A large write takes further turns, which need no time.
    while (!this.replies.has(id) && this.#hasDueWork) {
      this.advance(0);
      this.run();
    }
    return this.reply(id);
  }

  get #hasDueWork(): boolean {
    return [...this.members.values()].some(
      ({ node }) => (node.nextDeadline ?? Infinity) <= this.now,
    );
  }

  put(at: string, text: string, options: Partial<ClientRequestInit> = {}): Outcome {
    return this.do(at, { operation: "put", value: bytesOf(text), ...options });
  }

  /** Runs a put whose context is empty, so that its value becomes a sibling of all others. */
  putSibling(at: string, text: string, key: Key = KEY): Outcome {
    return this.put(at, text, { key, context: sealContext(SECRET, key, []) });
  }

  get(at: string, options: Partial<ClientRequestInit> = {}): Outcome {
    return this.do(at, { operation: "get", ...options });
  }

  delete(at: string, options: Partial<ClientRequestInit> = {}): Outcome {
    return this.do(at, { operation: "delete", ...options });
  }

  reply(id: number): Outcome {
    const outcome = this.replies.get(id);
    assert.ok(outcome !== undefined, `request ${id} has no response`);
    return outcome;
  }

  onReply(id: number, outcome: Outcome, timing: RequestTiming): void {
    assert.ok(!this.replies.has(id), `request ${id} got two responses`);
    this.replies.set(id, outcome);
    this.timings.set(id, timing);
  }

  /** Returns the matching messages in transit, oldest first. */
  waiting(filter: MessageFilter = {}): Envelope[] {
    return this.transit.filter((envelope) => matches(envelope, filter));
  }

  /** Removes and returns the matching messages, which the test may deliver later. */
  drop(filter: MessageFilter = {}): Envelope[] {
    const taken = this.waiting(filter);
    this.transit = this.transit.filter((envelope) => !taken.includes(envelope));
    return taken;
  }

  /** Delivers the messages now in transit, but not those that they trigger. Returns the count. */
  deliver(filter: MessageFilter = {}): number {
    const taken = this.drop(filter);
    for (const { from, to, message } of taken) this.receive(from, to, message);
    return taken.length;
  }

  /** Lets one replica store and acknowledge the writes that wait for it. */
  acceptWrites(replica: string): void {
    this.deliver({ kind: "write", to: replica });
    this.at(replica).complete();
    this.deliver({ kind: "write-ack", from: replica });
  }

  /** Completes the pending writes of all disks that are not held. */
  complete(): boolean {
    const members = [...this.members.values()].filter(({ isDiskHeld }) => !isDiskHeld);
    return members.map((member) => member.complete()).includes(true);
  }

  /**
   * Delivers messages and completes writes until idle, without advancing time. Messages to `deaf`
   * are dropped.
   */
  run(deaf?: string): void {
    let rounds = 0;
    const step = (): boolean => {
      for (const { node } of this.members.values()) node.endTick(this.now);
      if (deaf !== undefined) this.drop({ to: deaf });
      return this.deliver() > 0 || this.complete();
    };
    while (step()) assert.ok(++rounds < 1000, "the cluster never becomes idle");
  }

  /** Advances time in 10 ms steps and delivers all messages, except those to `deaf`. */
  runFor(ms: number, deaf?: string): void {
    for (const end = this.now + ms; this.now < end; this.advance(10)) this.run(deaf);
  }

  /** Advances time and fires each node's timers, without delivering messages. */
  advance(ms: number): void {
    const until = this.now + ms;
    for (;;) {
      const deadlines = [...this.members.values()].map(({ node }) => node.nextDeadline ?? Infinity);
      const next = Math.min(...deadlines);
      if (next > until) break;
      this.now = Math.max(this.now, next);
      for (const { node } of this.members.values()) node.advance(this.now, this.now);
    }
    this.now = until;
  }

  /** Advances past all timeouts and asserts that no request or timer remains. */
  finish(): void {
    this.run();
    this.advance(120_000);
    this.run();
    for (const { name, node } of this.members.values()) {
      assert.equal(node.openRequests, 0, `${name} has open requests`);
      assert.equal(node.nextDeadline, undefined, `${name} has a deadline`);
    }
    assert.equal(this.replies.size, this.#lastRequest, "a request got no response");
  }

  get names(): NodeId[] {
    return [...this.members.keys()].map(nodeId);
  }
}

export function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

export function textOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString();
}

/** Returns the values of a get outcome, newest first; empty for not-found. */
export function valuesOf(outcome: Outcome): string[] {
  if (outcome.kind === "not-found") return [];
  assert.equal(outcome.kind, "found", JSON.stringify(outcome));
  return outcome.kind === "found" ? outcome.siblings.map(({ value }) => textOf(value)) : [];
}

/** Returns the outcome's kind, such as "stored", or the error code of a failure. */
export function kindOrCode(outcome: Outcome): string {
  return outcome.kind === "failed" ? outcome.code : outcome.kind;
}

function matches({ from, to, message }: Envelope, filter: MessageFilter): boolean {
  return (
    (filter.kind === undefined || filter.kind === message.kind) &&
    (filter.from === undefined || filter.from === from) &&
    (filter.to === undefined || filter.to === to)
  );
}
