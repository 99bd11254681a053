/**
 * Reading and writing where no layout says who owns what: the N closest to a key hold its record.
 *
 * Each request begins with one look-up that also brings what the nodes on its way hold. A read
 * needs R of the N closest that answered, and gives whoever of them is behind what they miss
 * together. A write needs W of them to hold it. R and W are never lowered, also when fewer nodes
 * are found.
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
  /** R. */
  readonly needed: number;
  readonly wallMs: number;
}

export interface OverlayStoreParams {
  readonly keyId: OverlayId;
  /** W. */
  readonly needed: number;
  readonly wallMs: number;
  /** Undefined deletes. */
  readonly value: Uint8Array | undefined;
  /** What the writer has read, and replaces. Without it, it replaces what its look-up finds. */
  readonly context: CausalContext | undefined;
  /** Asked before anything is written; false leaves everything as it is. */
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

  /** Whoever of the closest is behind is given what all know together. */
  #repair(
    now: Instant,
    keyId: OverlayId,
    stale: readonly ReplicaRecord[],
    { joined, remainingMs }: LookupRecords,
  ): void {
    if (stale.length === 0) return;
    const { id } = this.#env.self;
    if (stale.some(({ contact }) => contact.id === id)) {
      this.#records.join(now, keyId, joined, remainingMs);
    }
    // Siblings that are too large together: a write that has seen them makes one of them.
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

/**
 * What a look-up for a record has found: the N closest that answered, and what everybody knows
 * together.
 *
 * Only the closest count towards a quorum. But whoever was asked on the way and holds something is
 * listened to: after nodes came and went, an acknowledged write may lie with somebody who was close
 * and is not any more.
 */

interface ReplicaRecord {
  readonly contact: Contact;
  readonly record: CausalRecord;
  readonly remainingMs: number;
}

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
 * Undefined for an answer that cannot be read, or is larger than what anybody should hold: it is no
 * word about the key, not even "nothing".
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

/**
 * One write to the overlay: look up the closest and what they hold, add a dot, give it to them.
 *
 *     look-up ──▶ fewer than W answered?   QUORUM_NOT_MET, and nothing was written
 *             ──▶ what is held ⊔ the new dot and what it covers ──▶ the N closest
 *             ──▶ W of them hold it:       stored
 *             ──▶ all have had their word: OUTCOME_UNKNOWN, some may hold it
 *
 * What is sent is the whole record, not the delta: whoever was behind is not any more.
 */

/** What is to be written over what is held: a delta, a failure, or nothing. */
type DeltaFunction = (existing: CausalRecord) => CausalRecord | OverlayFailure | "superseded";

interface OverlayWriteParams {
  readonly keyId: OverlayId;
  /** W. */
  readonly needed: number;
  readonly change: DeltaFunction;
}

interface OverlayWriteDeps {
  readonly env: KademliaEnv;
  readonly rpcs: RpcTable;
  readonly records: RecordStore;
}

type OnDone = (outcome: OverlayOutcome) => void;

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
  /** What the writer knows of it: its own dot, and what that replaced. */
  readonly context: CausalContext;
  readonly remainingMs: number;
  readonly needed: number;
  readonly closest: LookupRecords["closest"];
}

/** To the closest, maybe this node too; done when W of them hold it, or cannot any more. */
function replicate(
  now: Instant,
  { env, rpcs, records }: OverlayWriteDeps,
  params: RecordWrite,
  onDone: OnDone,
): void {
  const { keyId, record, context, remainingMs, needed, closest } = params;
  const { id: self } = env.self;
  const targets = closest.map(({ contact }) => contact).filter(({ id }) => id !== self);
  const isLocalReplica = targets.length < closest.length;
  const localAcks =
    isLocalReplica && records.join(now, keyId, record, remainingMs) === "ok" ? 1 : 0;
  let isDone = false;
  const count = (_now: Instant, { acks: remoteAcks, rejections, pending }: StoreFanout): void => {
    const acks = localAcks + remoteAcks;
    if (isDone || (acks < needed && pending > 0)) return;
    isDone = true;
    if (acks >= needed) return onDone({ kind: "stored", context, stored: acks });
    const hasNoEffect = acks === 0 && rejections === targets.length;
    const code = hasNoEffect ? "QUORUM_NOT_MET" : "OUTCOME_UNKNOWN";
    onDone({ kind: "failed", code, needed, got: acks });
  };
  const bytes = encodeRecord(record).slice();
  const fanout = new StoreFanout(rpcs, { kind: "store", keyId, remainingMs, record: bytes }, count);
  fanout.start(now, targets);
  // Where this node's own copy is enough, nobody is waited for.
  count(now, fanout);
}
