/**
 * Reads and writes in open mode, where there is no layout and the N nodes closest to a key store
 * its record.
 *
 * Each request starts with one lookup, which also collects the records of the nodes that it
 * queries. A read needs responses from R of the N closest responders and repairs those that are
 * stale. A write needs W of them to store it. R and W are never lowered, even if fewer nodes are
 * found.
 */
import type { Instant } from "../base/instant.ts";
import { type CausalContext, joinContexts } from "../model/causality/context.ts";
import { encodeRecord, recordBytes, decodeRecord } from "../model/causality/record-codec.ts";
import {
  type CausalRecord,
  EMPTY_RECORD,
  deleteDelta,
  putDelta,
  REGISTER,
} from "../model/causality/record.ts";
import { nextTime, registerPayload, siblingsOf } from "../model/causality/register.ts";
import type { RpcTable } from "./rpc-table.ts";
import { compareDistance } from "./distance.ts";
import { type LookupResult, Lookup } from "./lookup.ts";
import type { Contact, KademliaReply } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { OverlayFailure, OverlayOutcome } from "./overlay-outcomes.ts";
import type { DotAllocator } from "./dot-allocator.ts";
import { TOMBSTONE_TTL_FACTOR, type RecordStore } from "./record-store.ts";
import { type KademliaEnv, isClient } from "./env.ts";
import { StoreFanout } from "./store-fanout.ts";

export interface OverlayFindParams {
  readonly keyId: OverlayId;
  /** The read quorum, R. */
  readonly needed: number;
  readonly wallMs: number;
}

export interface OverlayStoreParams {
  readonly keyId: OverlayId;
  /** The write quorum, W. */
  readonly needed: number;
  readonly wallMs: number;
  /** Undefined for a delete. */
  readonly value: Uint8Array | undefined;
  /** The versions that the write replaces. If undefined, it replaces all that its lookup finds. */
  readonly context: CausalContext | undefined;
  /**
   * Checked before writing. If it returns false, nothing is written and the outcome is
   * `superseded`.
   */
  readonly precondition?: (existing: CausalRecord) => boolean;
}

type OutcomeCallback = (outcome: OverlayOutcome) => void;

export class OpenStore {
  readonly #env: KademliaEnv;
  readonly #rpcs: RpcTable;
  readonly #records: RecordStore;
  readonly #dots: DotAllocator;

  constructor(env: KademliaEnv, rpcs: RpcTable, records: RecordStore, dots: DotAllocator) {
    this.#env = env;
    this.#rpcs = rpcs;
    this.#records = records;
    this.#dots = dots;
  }

  find(now: Instant, { keyId, needed, wallMs }: OverlayFindParams, reply: OutcomeCallback): void {
    this.#lookupRecords(now, keyId, (at, collected) => {
      const { closest, joined } = collected;
      const responded = closest.length;
      if (responded < needed) {
        return reply({ kind: "failed", code: "QUORUM_NOT_MET", needed, got: responded });
      }
      const siblings = siblingsOf(joined, wallMs);
      const stale = closest.filter(({ record }) => !record.absorbs(joined));
      const counts = { context: joined.context, responded, stored: responded - stale.length };
      if (siblings.length === 0) reply({ kind: "not-found", ...counts });
      else reply({ kind: "found", siblings, ...counts });
      this.#repair(at, keyId, stale, collected);
    });
  }

  store(now: Instant, params: OverlayStoreParams, reply: OutcomeCallback): void {
    const { keyId, needed, precondition } = params;
    this.#lookupRecords(now, keyId, (at, collected) => {
      const change = (existing: CausalRecord): CausalRecord | OverlayFailure | "superseded" =>
        precondition?.(existing) === false ? "superseded" : this.#deltaOf(params, existing);
      const env = { env: this.#env, rpcs: this.#rpcs, records: this.#records };
      writeRecord(at, env, { keyId, needed, change }, collected, reply);
    });
  }

  /** Read repair: sends the merged record to the stale replicas. */
  #repair(
    now: Instant,
    keyId: OverlayId,
    stale: readonly ReplicaRecord[],
    { joined, remainingMs }: LookupRecords,
  ): void {
    if (stale.length === 0) return;
    this.#env.effects.emit({ kind: "record-repaired", keyId, count: stale.length });
    const { id } = this.#env.self;
    if (stale.some(({ contact }) => contact.id === id)) {
      this.#records.join(now, keyId, joined, remainingMs);
    }
    // The merged siblings are too large to send. A write with their context will resolve them.
    if (recordBytes(joined) > this.#env.config.recordBytesMax) return;
    const record = encodeRecord(joined).slice();
    const store = { kind: "store", keyId, remainingMs: Math.ceil(remainingMs), record } as const;
    const targets = stale.map(({ contact }) => contact).filter((contact) => contact.id !== id);
    new StoreFanout(this.#rpcs, store, () => {}).start(now, targets);
  }

  #lookupRecords(
    now: Instant,
    keyId: OverlayId,
    onDone: (now: Instant, found: LookupRecords) => void,
  ): void {
    const request = { kind: "find-value", target: keyId } as const;
    const params = { request, resultCount: this.#env.config.replicas, paths: 1 };
    new Lookup(this.#env, this.#rpcs, params, (at, result) => {
      onDone(at, collectRecords(at, this.#env, this.#records, keyId, result));
    }).start(now);
  }

  #deltaOf(
    { keyId, value, context, wallMs }: OverlayStoreParams,
    existing: CausalRecord,
  ): CausalRecord | OverlayFailure {
    const covered = context ?? existing.context;
    if (value === undefined) return deleteDelta(covered);
    const dot = this.#dots.next(keyId, joinContexts(existing.context, covered));
    if (dot === undefined) return "EPOCHS_EXHAUSTED";
    const payload = registerPayload(nextTime(existing, wallMs), value).slice();
    return putDelta(covered, { ...this.#dots.identity, ...dot, kind: REGISTER, path: "", payload });
  }
}

/** One node's copy of a record. */

interface ReplicaRecord {
  readonly contact: Contact;
  readonly record: CausalRecord;
  readonly remainingMs: number;
}

/**
 * The result of a record lookup: the N closest responders, and the merge of all copies found.
 *
 * Only the closest nodes count toward a quorum, but the copy of every queried node is merged. After
 * churn, an acknowledged write may exist only on a node that is no longer among the closest.
 */
export interface LookupRecords {
  readonly closest: readonly ReplicaRecord[];
  readonly joined: CausalRecord;
  readonly remainingMs: number;
}

function collectRecords(
  now: Instant,
  env: KademliaEnv,
  records: RecordStore,
  keyId: OverlayId,
  { responders }: LookupResult,
): LookupRecords {
  const replicas: ReplicaRecord[] = [];
  for (const { contact, reply } of responders) {
    const replica = replicaRecordOf(contact, reply, env.config.recordBytesMax);
    if (replica !== undefined) replicas.push(replica);
  }
  if (!isClient(env)) {
    const own = records.get(now, keyId);
    const remainingMs = own === undefined ? 0 : own.expiresAt - now;
    replicas.push({ contact: env.self, record: own?.record ?? EMPTY_RECORD, remainingMs });
  }
  let joined = EMPTY_RECORD;
  let remainingMs = 0;
  for (const replica of replicas) {
    joined = joined.join(replica.record);
    remainingMs = Math.max(remainingMs, replica.remainingMs);
  }
  const closest = replicas
    .sort((left, right) => compareDistance(keyId, left.contact.id, right.contact.id))
    .slice(0, env.config.replicas);
  return { closest, joined, remainingMs };
}

/**
 * Returns undefined for a malformed or oversized reply. Such a reply counts as no response, not as
 * an absent key.
 */
function replicaRecordOf(
  contact: Contact,
  reply: KademliaReply | undefined,
  bytesMax: number,
): ReplicaRecord | undefined {
  if (reply?.kind !== "value" || reply.record.length > bytesMax) return undefined;
  const { record: bytes, remainingMs } = reply;
  const record = bytes.length === 0 ? EMPTY_RECORD : decodeRecord(bytes);
  return record === undefined ? undefined : { contact, record, remainingMs };
}

/** Computes the delta from the existing record, or returns the reason not to write. */
type DeltaFunction = (existing: CausalRecord) => CausalRecord | OverlayFailure | "superseded";

interface OverlayWriteParams {
  readonly keyId: OverlayId;
  /** The write quorum, W. */
  readonly needed: number;
  readonly change: DeltaFunction;
}

interface OverlayWriteDeps {
  readonly env: KademliaEnv;
  readonly rpcs: RpcTable;
  readonly records: RecordStore;
}

type OnDone = (outcome: OverlayOutcome) => void;

/**
 * Completes a write after its lookup.
 *
 *     lookup ──▶ fewer than W responded:  QUORUM_NOT_MET, and nothing was written
 *            ──▶ existing record ⊔ delta ──▶ the N closest nodes
 *            ──▶ W stored it:             stored
 *            ──▶ all rejected it:         QUORUM_NOT_MET
 *            ──▶ otherwise:               OUTCOME_UNKNOWN, since some may have stored it
 *
 * It sends the whole record rather than the delta, which also repairs stale replicas.
 */
function writeRecord(
  now: Instant,
  deps: OverlayWriteDeps,
  { keyId, needed, change }: OverlayWriteParams,
  collected: LookupRecords,
  onDone: OnDone,
): void {
  const { closest, joined: existing } = collected;
  const { recordTtlMs, recordBytesMax } = deps.env.config;
  if (closest.length < needed) {
    return onDone({ kind: "failed", code: "QUORUM_NOT_MET", needed, got: closest.length });
  }
  const delta = change(existing);
  if (delta === "superseded") return onDone({ kind: "superseded" });
  if (typeof delta === "string") return onDone({ kind: "failed", code: delta, needed, got: 0 });
  const record = existing.join(delta);
  const bytes = recordBytes(record);
  if (bytes > recordBytesMax) {
    return onDone({ kind: "failed", code: "VALUE_TOO_LARGE", needed: recordBytesMax, got: bytes });
  }
  const ttlMs = recordTtlMs * (record.isTombstone ? TOMBSTONE_TTL_FACTOR : 1);
  const remainingMs = Math.ceil(Math.max(collected.remainingMs, ttlMs));
  const { context } = delta;
  replicate(now, deps, { record, context, remainingMs, keyId, needed, closest }, onDone);
}

interface RecordWrite {
  readonly keyId: OverlayId;
  readonly record: CausalRecord;
  /** The context returned to the writer: the new dot and the versions that it replaced. */
  readonly context: CausalContext;
  readonly remainingMs: number;
  readonly needed: number;
  readonly closest: LookupRecords["closest"];
}

/**
 * Sends the record to the closest nodes, which may include this one. Completes when W have stored
 * it, or when no reply is pending.
 */
function replicate(
  now: Instant,
  { env, rpcs, records }: OverlayWriteDeps,
  params: RecordWrite,
  onDone: OnDone,
): void {
  const { keyId, record, context, remainingMs, needed, closest } = params;
  const { id: self } = env.self;
  const targets = closest.map(({ contact }) => contact).filter(({ id }) => id !== self);
  let isLocalPending = targets.length < closest.length;
  let localAcks = 0;
  let isDone = false;
  const count = (): void => {
    const acks = localAcks + fanout.acks;
    if (isDone || (acks < needed && (isLocalPending || fanout.pending > 0))) return;
    isDone = true;
    if (acks >= needed) return onDone({ kind: "stored", context, stored: acks });
    const hasNoEffect = acks === 0 && fanout.rejections === targets.length;
    const code = hasNoEffect ? "QUORUM_NOT_MET" : "OUTCOME_UNKNOWN";
    onDone({ kind: "failed", code, needed, got: acks });
  };
  const bytes = encodeRecord(record).slice();
  const fanout = new StoreFanout(rpcs, { kind: "store", keyId, remainingMs, record: bytes }, count);
  fanout.start(now, targets);
  if (!isLocalPending) return;
  records.join(now, keyId, record, remainingMs, (result) => {
    isLocalPending = false;
    localAcks = result === "ok" ? 1 : 0;
    count();
  });
}
