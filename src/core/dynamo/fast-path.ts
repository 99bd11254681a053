/**
 * Runs the plain gets and puts of a batch of requests without an operation for each of them. Each
 * is a fast request, which can only count acknowledgments.
 *
 *     fast request ──enough acknowledgments──▶ responded ──the last one──▶ closed
 *           └── anything else ──▶ promoted: a `GetOperation` or `PutOperation` goes on
 *
 * The requests of a batch share one deadline and one view of the peers. A request is promoted if a
 * replica rejects it, has other versions of the key or is slow, or if a peer or the layout changes.
 * The operation takes over its ID and its progress, so nothing is sent twice. See
 * "Requests under load" in ARCHITECTURE.md.
 */
import { assert } from "../base/assert.ts";
import { Deadline, type DeadlineTarget } from "../base/deadlines.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { Instant } from "../base/instant.ts";
import {
  ABSENT_DIGEST,
  decodeRecord,
  digestOf,
  type RecordDigest,
} from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { type Sibling } from "../model/causality/register.ts";
import { onlyValueOf } from "../model/causality/simple-overwrite.ts";
import type { Key } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import { isLocalLevel } from "../model/buckets/level.ts";
import type { NodeId } from "../model/node-id.ts";
import { BATCHED_BYTES_MAX, read, write, NO_ROWS, forwardResponse } from "../protocol/messages.ts";
import type { CoreReceipt, Outcome } from "../protocol/outcomes.ts";
import { NO_WAITS, type RequestTiming } from "../protocol/request-timing.ts";
import { type ClientRequest, clientRequest, needsCoordinator } from "../protocol/requests.ts";
import { DAMAGED } from "../storage/engine.ts";
import { withBucketDefaults } from "../quorum/bucket-rules.ts";
import type { RequestSpan, RowId } from "../quorum/env.ts";
import { GetOperation } from "./get.ts";
import {
  type AdmittedRequest,
  contextFor,
  type CoordinatorOperation,
} from "../quorum/operation.ts";
import { bitCount } from "../base/bit-count.ts";
import { hedgeDelayMs } from "../quorum/reads/read-operation.ts";
import { valueOutcome } from "../quorum/reads/read-outcomes.ts";
import { relayWrite } from "./relay.ts";
import { type ReplicaSet, resolveReplicaSet } from "../quorum/replica-set.ts";
import { RequestTimer } from "../quorum/request-timer.ts";
import { ValuePlan } from "../plans/value-plan.ts";
import { PutOperation } from "./put.ts";
import { versionOfDots } from "../model/crdt/key-version.ts";
import { type BucketRules, DYNAMO } from "../model/buckets/catalogue.ts";
import type { DynamoEnv } from "./env.ts";
import { storePlainPut } from "../plans/plain-put.ts";

/** The coordinator's table of open requests, which holds fast requests and operations alike. */
export interface OpenRequests {
  /** Returns an ID for a valid request, or undefined if the node has no capacity for it. */
  admit(now: Instant, request: ClientRequest, bytes: number, timeoutMs: number): number | undefined;
  add(fast: FastRequest): void;
  replace(operation: CoordinatorOperation): void;
}

/**
 * The replicas of a partition that is not moving, with quorums that are one count each. A fast
 * request uses no fallbacks, so buckets with strict and sloppy quorums share a route.
 */
interface Route extends Pick<
  ReplicaSet,
  "replicas" | "regions" | "epoch" | "readNeeded" | "writeNeeded"
> {
  readonly layout: Layout;
  /** Bitmasks of the replicas that count toward R and W. */
  readonly readMask: number;
  readonly writeMask: number;
  readonly partition: number;
  /** The position of this node among the replicas. */
  readonly self: number;
  /** A bitmask of the other replicas in this node's region. */
  readonly near: number;
  /** Whether this node is the first of the replicas that may coordinate. */
  readonly isPreferred: boolean;
}

/** By partition. Null if this node is no replica, or a fast request cannot count the quorums. */
type Routes = (Route | null | undefined)[];

/** A get or put in the fast path. In its bitmasks, bit i stands for replica i. */
export class FastRequest implements RequestSpan {
  readonly id: number;
  readonly request: ClientRequest;
  /** The node that has forwarded the request. */
  forwarder: NodeId | undefined = undefined;
  readonly rules: BucketRules;
  readonly route: Route;
  readonly batch: Batch;
  readonly isWrite: boolean;
  readonly timeoutMs: number;
  readonly bytes: number;
  /** The local record of a get, or the delta of a put. */
  encoded: Uint8Array = EMPTY_BYTES;
  decoded: CausalRecord | undefined = undefined;
  /** The result of a get that needs nothing else from its record. */
  value: Sibling | undefined = undefined;
  digest: RecordDigest = ABSENT_DIGEST;
  awaited = 0;
  acked = 0;
  relays = 0;
  hasResponded = false;
  isOpen = true;

  constructor(
    id: number,
    request: ClientRequest,
    rules: BucketRules,
    route: Route,
    batch: Batch,
    timeoutMs: number,
  ) {
    this.rules = rules;
    this.id = id;
    this.request = request;
    this.route = route;
    this.batch = batch;
    this.isWrite = request.operation === "put";
    this.timeoutMs = timeoutMs;
    this.bytes = request.key.length + request.value.length;
  }

  get runsAt(): Instant {
    return this.batch.startedAt;
  }

  get deadlineAt(): Instant {
    return this.batch.startedAt + this.timeoutMs;
  }

  get record(): CausalRecord {
    return (this.decoded ??=
      this.encoded.length === 0 ? EMPTY_RECORD : decodeRecord(this.encoded)!);
  }

  get unacknowledged(): number {
    return this.isWrite ? this.awaited : 0;
  }

  get needed(): number {
    return this.isWrite ? this.route.writeNeeded : this.route.readNeeded;
  }
}

/** The fast requests that started in the same input. */
class Batch implements DeadlineTarget {
  readonly startedAt: Instant;
  readonly gcEpoch: number;
  readonly requests: FastRequest[] = [];
  readonly deadline: Deadline = new Deadline(this);
  /** The cost of each peer when the batch first needed it. It is Infinity if it is unreachable. */
  readonly costs: Map<NodeId, number> = new Map();
  openCount = 0;
  /** The timing of the last response. The fast requests that one input completes share it. */
  timing: RequestTiming = NO_WAITS;
  timedAt: Instant;
  readonly timer: RequestTimer;
  readonly path: CoordinatorFastPath;

  constructor(path: CoordinatorFastPath, env: DynamoEnv, startedAt: Instant) {
    this.path = path;
    this.startedAt = startedAt;
    this.timedAt = startedAt;
    this.timer = new RequestTimer(env, startedAt, "replicas");
    this.gcEpoch = env.gcEpoch();
  }

  onDeadline(now: Instant): void {
    this.path.promoteSlow(now, this);
  }
}

const DEFAULT_PUT = clientRequest({ operation: "put", key: "" as Key });

export class CoordinatorFastPath {
  readonly #env: DynamoEnv;
  readonly #open: OpenRequests;
  #layout: Layout | undefined = undefined;
  /** The routes for the default levels, and for each pair of R and W with a local level. */
  #routes: Routes = [];
  readonly #localRoutes: Map<string, Routes> = new Map();
  /** The last response that was timed. Others from the same frame would only repeat the sample. */
  #sampledPeer: NodeId | undefined = undefined;
  #sampledAt: Instant = 0;

  constructor(env: DynamoEnv, open: OpenRequests) {
    this.#env = env;
    this.#open = open;
  }

  /** Starts the requests in order, and passes those that do not qualify to `startOperation`. */
  start(
    now: Instant,
    requests: readonly ClientRequest[],
    startOperation: (request: ClientRequest, at: number) => void,
    forwarders?: readonly NodeId[],
  ): void {
    const env = this.#env;
    if (env.liveness.isDegraded(env.self)) return requests.forEach(startOperation);
    const batch = new Batch(this, env, now);
    const layout = env.layout();
    const rows = requests.map(({ key }) => ({ partition: layout.partitioner.of(key), key }));
    env.localReplica.prefetch(rows);
    for (let i = 0; i < requests.length; i++) {
      const isStarted = this.#tryStart(batch, layout, requests[i]!, rows[i]!, forwarders?.[i]);
      if (!isStarted) startOperation(requests[i]!, i);
    }
    if (batch.openCount === 0) return;
    let delayMs = env.config.fallbackDelayMs;
    if (batch.requests.some((fast) => fast.isOpen && !fast.isWrite)) {
      let p95Ms = 0;
      for (const peer of batch.costs.keys()) {
        const peerMs = env.liveness.p95Ms(peer);
        if (peerMs !== Infinity) p95Ms = Math.max(p95Ms, peerMs);
      }
      delayMs = Math.min(delayMs, hedgeDelayMs(env, p95Ms || Infinity));
    }
    env.deadlines.set(batch.deadline, now + delayMs);
  }

  /** Whether this node alone is the read quorum of a get without options. */
  isReadQuorum({ partition, key }: RowId): boolean {
    const env = this.#env;
    const layout = env.layout();
    if (this.#routeOf(layout, partition, DEFAULT_PUT)?.readNeeded !== 1) return false;
    return layout.catalogue.of(key)?.r === undefined && !env.liveness.isDegraded(env.self);
  }

  /** Counts a replica that has stored the put, or whose record has the digest of the get. */
  onAck(now: Instant, from: NodeId, fast: FastRequest): void {
    const replica = fast.route.replicas.indexOf(from);
    if (replica < 0 || (fast.awaited & (1 << replica)) === 0) return;
    fast.awaited &= ~(1 << replica);
    fast.acked |= 1 << replica;
    if (replica !== fast.route.self) this.#onResponse(now, from, fast);
    this.#proceed(now, fast);
  }

  /** Replaces the fast request with an operation in the same state. */
  promote(now: Instant, fast: FastRequest): CoordinatorOperation {
    const { record, acked, awaited } = fast;
    const admitted = admittedOf(this.#env, fast);
    this.#leaveBatch(fast);
    if (fast.isWrite) return this.#promotePut(now, fast, admitted);
    const get = new GetOperation(this.#env, admitted);
    this.#open.replace(get);
    get.resume(now, { record, digest: fast.digest, acked, awaited });
    return get;
  }

  #promotePut(now: Instant, fast: FastRequest, admitted: AdmittedRequest): PutOperation {
    const env = this.#env;
    const plan = new ValuePlan(admitted);
    const commit = plan.commitOf(env, admitted, fast.record);
    const sent = { commit, rows: [{ key: fast.request.key, delta: fast.encoded }] };
    const put = new PutOperation(env, admitted, { plan, sent, hasCommitted: false });
    this.#open.replace(put);
    put.resume(now, fast);
    return put;
  }

  /** Promotes the fast requests whose operation would now hedge, speculate or use a fallback. */
  promoteSlow(now: Instant, batch: Batch): void {
    const { config, hedges, isBusy, deadlines } = this.#env;
    const readsDueAt = batch.startedAt + config.speculativeReadDelayMs;
    const writesDueAt = batch.startedAt + config.fallbackDelayMs;
    let hedgesLeft = isBusy ? 0 : hedges.available;
    let nextAt = Infinity;
    for (const fast of batch.requests) {
      if (!fast.isOpen) continue;
      const dueAt = fast.isWrite ? writesDueAt : readsDueAt;
      if (fast.isWrite && now >= dueAt) this.promote(now, fast);
      else if (!fast.isWrite && (now >= dueAt || hedgesLeft-- > 0)) {
        // The deadline that the operation sets could only fire in the next millisecond.
        this.promote(now, fast).onDeadline(now);
      } else nextAt = Math.min(nextAt, dueAt);
    }
    if (nextAt !== Infinity) deadlines.set(batch.deadline, nextAt);
  }

  /** Returns false if the request needs an operation. Nothing is stored or sent in that case. */
  #tryStart(
    batch: Batch,
    layout: Layout,
    received: ClientRequest,
    rowId: RowId,
    forwarder: NodeId | undefined,
  ): boolean {
    const env = this.#env;
    const { key, operation } = received;
    if (operation !== "get" && operation !== "put") return false;
    // A forwarded get has the digest of its forwarder, which a fast request cannot use.
    if (received.forwarded && (forwarder === undefined || operation !== "put")) return false;
    const settings = layout.catalogue.of(key);
    const rules = layout.catalogue.rulesOf(key);
    if (rules.isLinearizable) return false;
    const request = settings === undefined ? received : withBucketDefaults(received, settings);
    if (!isPlain(request)) return false;
    const route = this.#routeOf(layout, rowId.partition, request);
    if (route === null || env.isRefilling(route.partition)) return false;
    if (layout.catalogue.isClosed(key)) return false;
    const mayRunHere = route.isPreferred || request.forwarded;
    if (!mayRunHere && needsCoordinator(layout, request, rules, route.readNeeded)) return false;
    const { config } = env;
    const timeoutMs = request.timeoutMs === 0 ? config.requestTimeoutMs : request.timeoutMs;
    const isWrite = operation === "put";
    // The batch promotes its fast requests only after these delays.
    if (timeoutMs < (isWrite ? config.fallbackDelayMs : config.speculativeReadDelayMs)) {
      return false;
    }
    const bytes = key.length + request.value.length;
    const id = this.#open.admit(batch.startedAt, request, bytes, timeoutMs);
    if (id === undefined) return false;
    const fast = new FastRequest(id, request, rules, route, batch, timeoutMs);
    fast.forwarder = forwarder;
    return isWrite ? this.#tryPut(fast, rowId) : this.#tryGet(fast, Math.ceil(timeoutMs));
  }

  #tryGet(fast: FastRequest, remainingMs: number): boolean {
    const env = this.#env;
    const { id, route, batch, request } = fast;
    if (route.readNeeded === 1 && env.mayBeBehind()) return false;
    for (let missing = route.readNeeded - 1; missing > 0; missing--) {
      const replica = this.#cheapest(fast);
      if (replica < 0) return false;
      fast.awaited |= 1 << replica;
    }
    const bytes = env.localReplica.recordBytes(route.partition, request.key);
    if (bytes === DAMAGED) return false;
    if (bytes !== undefined) {
      fast.value = request.ignoresContext ? onlyValueOf(bytes) : undefined;
      if (fast.value === undefined) fast.decoded = decodeRecord(bytes);
      if (fast.value === undefined && fast.decoded === undefined) return false;
      fast.encoded = bytes;
      if (fast.awaited !== 0) fast.digest = digestOf(bytes);
    }
    fast.acked = 1 << route.self;
    env.hedges.deposit();
    this.#add(fast);
    this.#send(route, fast.awaited, read(id, route.epoch, remainingMs, request.key, fast.digest));
    this.#proceed(batch.startedAt, fast);
    return true;
  }

  #tryPut(fast: FastRequest, rowId: RowId): boolean {
    const env = this.#env;
    const { id, route, batch, request } = fast;
    const { key } = request;
    const { startedAt: now } = batch;
    if (!this.#mayPut(fast)) return false;
    const encoded = storePlainPut(env, request, rowId, { to: env.self, id });
    if (encoded === undefined) return false;
    fast.encoded = encoded;
    fast.awaited = (1 << route.replicas.length) - 1;
    this.#add(fast);
    const [leftMs, stamp] = [Math.ceil(fast.timeoutMs), env.journals.stampOf(now, now)];
    const message = write(
      id,
      route.epoch,
      batch.gcEpoch,
      leftMs,
      key,
      fast.encoded,
      NO_ROWS,
      stamp,
    );
    this.#send(route, route.near, message);
    if (route.regions === undefined) return true;
    for (const region of route.regions.remote) {
      fast.relays |= relayWrite(env, route.replicas, region, message);
    }
    return true;
  }

  #mayPut({ route, batch, request, rules }: FastRequest): boolean {
    const env = this.#env;
    const { key, value } = request;
    if (rules.keepsSiblings || env.sizeLimits.of(key) !== undefined) return false;
    if (value.length > env.config.recordBytesMax) return false;
    if (env.openKeys.has(key)) return false;
    for (let replica = 0; replica < route.replicas.length; replica++) {
      if (replica === route.self) continue;
      if (this.#costOf(batch, route.replicas[replica]!) === Infinity) return false;
    }
    return true;
  }

  #add(fast: FastRequest): void {
    fast.batch.requests.push(fast);
    fast.batch.openCount++;
    this.#open.add(fast);
  }

  #send(route: Route, targets: number, message: ReturnType<typeof read | typeof write>): void {
    const { effects, liveness } = this.#env;
    for (let replica = 0; replica < route.replicas.length; replica++) {
      if (replica === route.self || (targets & (1 << replica)) === 0) continue;
      const peer = route.replicas[replica]!;
      liveness.onRequestSent(peer);
      effects.send(peer, message);
    }
  }

  #proceed(now: Instant, fast: FastRequest): void {
    const counted = fast.acked & (fast.isWrite ? fast.route.writeMask : fast.route.readMask);
    if (!fast.hasResponded && bitCount(counted) >= fast.needed) this.#respond(now, fast);
    if (fast.awaited !== 0) return;
    this.#leaveBatch(fast);
    this.#env.close(fast.id);
  }

  #respond(now: Instant, fast: FastRequest): void {
    const env = this.#env;
    const { request, route, needed, acked } = fast;
    fast.hasResponded = true;
    const receipt = {
      coordinator: env.self,
      epoch: route.epoch,
      needed,
      answered: acked,
      stored: acked,
      hinted: 0,
      siblings: 1,
    };
    const outcome = outcomeOf(env, fast, receipt);
    env.onResponded(now, fast);
    env.effects.emit({
      kind: "request-finished",
      operation: request.operation,
      key: request.key,
      outcome: outcome.kind === "failed" ? outcome.code : outcome.kind,
      elapsedMs: now - fast.runsAt,
      needed,
      replicaCount: route.replicas.length,
      isForwarded: false,
      traceparent: request.traceparent,
    });
    const timing = this.#timingOf(now, fast.batch);
    if (fast.forwarder === undefined) env.effects.reply(request.id, outcome, timing);
    else env.effects.send(fast.forwarder, forwardResponse(request.id, outcome, timing));
  }

  /** A fast request waits only for the acknowledgments of its quorum. */
  #timingOf(now: Instant, batch: Batch): RequestTiming {
    if (now === batch.timedAt) return batch.timing;
    const { timer } = batch;
    timer.account(now);
    batch.timedAt = now;
    return (batch.timing = timer.timing);
  }

  #onResponse(now: Instant, peer: NodeId, { isWrite, runsAt }: FastRequest): void {
    const { liveness, effects } = this.#env;
    const elapsedMs = now - runsAt;
    const isSample = now !== this.#sampledAt || peer !== this.#sampledPeer;
    if (isSample && !isWrite) liveness.onRead(peer, elapsedMs);
    else liveness.onResponse(peer, elapsedMs);
    if (!isSample) return;
    this.#sampledAt = now;
    this.#sampledPeer = peer;
    effects.emit({ kind: "replica-responded", peer, phase: isWrite ? "write" : "read", elapsedMs });
  }

  #leaveBatch(fast: FastRequest): void {
    fast.isOpen = false;
    if (--fast.batch.openCount === 0) this.#env.deadlines.cancel(fast.batch.deadline);
  }

  /** Returns the cheapest reachable replica that the fast request has not chosen yet, or -1. */
  #cheapest({ route, batch, awaited }: FastRequest): number {
    let best = -1;
    let bestCost = Infinity;
    for (let replica = 0; replica < route.replicas.length; replica++) {
      if (replica === route.self || (route.readMask & ~awaited & (1 << replica)) === 0) continue;
      const cost = this.#costOf(batch, route.replicas[replica]!);
      if (cost >= bestCost) continue;
      best = replica;
      bestCost = cost;
    }
    return best;
  }

  /** The cost stays fixed for the batch, so that its reads go to as few peers as possible. */
  #costOf({ costs }: Batch, peer: NodeId): number {
    let cost = costs.get(peer);
    if (cost === undefined) {
      const { liveness } = this.#env;
      cost =
        liveness.isConnected(peer) && liveness.isResponsive(peer) ? liveness.cost(peer) : Infinity;
      costs.set(peer, cost);
    }
    return cost;
  }

  #routeOf(layout: Layout, partition: number, { r, w }: ClientRequest): Route | null {
    if (layout !== this.#layout) {
      this.#layout = layout;
      this.#routes = new Array<undefined>(layout.partitionCount).fill(undefined);
      this.#localRoutes.clear();
    }
    let routes = this.#routes;
    if (r !== "default" || w !== "default") {
      const levels = `${r} ${w}`;
      routes = this.#localRoutes.get(levels) ?? [];
      this.#localRoutes.set(levels, routes);
    }
    const known = routes[partition];
    if (known !== undefined) return known;
    return (routes[partition] = this.#resolve(layout, partition, { ...DEFAULT_PUT, r, w }));
  }

  #resolve(layout: Layout, partition: number, request: ClientRequest): Route | null {
    const set = resolveReplicaSet(layout, partition, request, DYNAMO, this.#env);
    if ("kind" in set || layout.holders(partition).coOwners.length > 0) return null;
    // Copied field by field, because V8 gives each result of a spread its own hidden class.
    const { replicas, quorumSets, regions, epoch, readNeeded, writeNeeded } = set;
    const self = replicas.indexOf(this.#env.self);
    if (self < 0 || quorumSets?.[1] !== undefined || regions?.readSets?.[1] !== undefined) {
      return null;
    }
    const others = ((1 << replicas.length) - 1) & ~(1 << self);
    return {
      layout,
      partition,
      self,
      near: (regions?.remote ?? []).reduce((mask, region) => mask & ~region, others),
      isPreferred: ((regions?.coordinators ?? -1) & ((1 << self) - 1)) === 0,
      replicas,
      regions,
      readMask: regions?.readSets?.[0]!.mask ?? -1,
      writeMask: quorumSets?.[0]!.mask ?? -1,
      epoch,
      readNeeded,
      writeNeeded,
    };
  }
}

function outcomeOf(env: DynamoEnv, fast: FastRequest, receipt: CoreReceipt): Outcome {
  const { request, value } = fast;
  if (value !== undefined) {
    return { kind: "found", siblings: [value], context: EMPTY_BYTES, receipt };
  }
  if (!fast.isWrite) return valueOutcome(env, fast, fast.record, receipt);
  if (request.ignoresContext) return { kind: "stored", context: EMPTY_BYTES, receipt };
  const context = contextFor(env, request, fast.record.context);
  return { kind: "stored", context, receipt, version: versionOfDots(fast.record) };
}

/** Whether the request is small and has no options that a fast request cannot handle. */
function isPlain(request: ClientRequest): boolean {
  const { r, w, pr, pw, call, session, context, value } = request;
  if ((r !== "default" && !isLocalLevel(r)) || (w !== "default" && !isLocalLevel(w))) return false;
  if (pr !== "default" || pw !== "default") return false;
  if (call !== undefined || session || request.statedKind === "linearizable") return false;
  return context.length === 0 && value.length <= BATCHED_BYTES_MAX;
}

function admittedOf(env: DynamoEnv, fast: FastRequest): AdmittedRequest {
  const { id, request, rules, route, batch, forwarder, deadlineAt, bytes } = fast;
  const set = resolveReplicaSet(route.layout, route.partition, request, rules, env);
  assert(!("kind" in set), "fast request {} has a route, but no replica set", id);
  return {
    id,
    request,
    rules,
    rowId: { partition: route.partition, key: request.key },
    replicas: set.replicas,
    writeReplicas: set.writeReplicas,
    quorumSets: set.quorumSets,
    regions: set.regions,
    epoch: set.epoch,
    readNeeded: set.readNeeded,
    writeNeeded: set.writeNeeded,
    readPrimaries: set.readPrimaries,
    writePrimaries: set.writePrimaries,
    gcEpoch: batch.gcEpoch,
    context: undefined,
    forwarder,
    startedAt: batch.startedAt,
    runsAt: batch.startedAt,
    deadlineAt,
    bytes,
    timer: new RequestTimer(env, batch.startedAt, "replicas"),
  };
}
