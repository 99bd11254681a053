/**
 * Dynamo's get, as in sections 4.5 and 4.6 of the paper. Any replica of the key coordinates it.
 *
 *     1. ask R nodes   2. merge their versions   3. return the siblings   4. repair stale replicas
 *
 * With strict quorums and R + W > N, one of the R replicas has each acknowledged write. A sloppy
 * quorum gives that up to stay available: it misses a write that only other nodes have.
 *
 * `quorum/reads/` has the messages and timers, which all quorum reads share. A write that depends
 * on the key's value begins with the first two steps.
 */
import type { Instant } from "../base/instant.ts";
import type { BucketRules } from "../model/buckets/catalogue.ts";
import type { Sibling } from "../model/causality/register.ts";
import { identityOf, onlyValueOf } from "../model/causality/simple-overwrite.ts";
import { type KeyVersion, versionOfDot } from "../model/crdt/key-version.ts";
import type { Key } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import { hintRead } from "../protocol/messages.ts";
import { clientRequest } from "../protocol/requests.ts";
import type { CoordinatorEnv, RowId } from "../quorum/env.ts";
import { FallbackSelector } from "../quorum/fallback-selector.ts";
import { type AdmittedRequest, remainingMs } from "../quorum/operation.ts";
import { ReadOperation } from "../quorum/reads/read-operation.ts";
import { onlyValueOutcome, valueOutcome } from "../quorum/reads/read-outcomes.ts";
import { RecordRead, ReplicaRecord } from "../quorum/reads/record-read.ts";
import { DAMAGED } from "../storage/engine.ts";
import type { DynamoEnv } from "./env.ts";

const PLAIN_GET = clientRequest({ operation: "get", key: "" as Key });

export class DynamoRead extends RecordRead {
  #fallbacks: FallbackSelector | undefined = undefined;
  /** The versions that fallbacks have returned. */
  #hinted: ReplicaRecord = ReplicaRecord.EMPTY;

  /**
   * Step 1: The local row is the first response. The paper asks all other replicas, but the R − 1
   * fastest suffice while they respond. Each gets the digest of the local row, and returns its own
   * row only if that differs. This runs again whenever a node fails to respond.
   *
   * A fallback takes the place only of a replica that is unreachable. One that is slow, refilling
   * or damaged can still be reached, so the read waits for it or fails.
   */
  protected override ask(now: Instant): void {
    const isEnough = this.askReplicas(now);
    if (isEnough || !this.mayCountFallbacks) return;
    for (let replica = 0; replica < this.tracker.replicaCount; replica++) {
      // Rule D26: A replica that can be reached may have writes for which there is no hint.
      if (this.isLacking(replica) && this.isUnreachable(replica)) this.#askFallback(now, replica);
    }
  }

  /** All nodes order the fallbacks of a key alike, so a read looks where the hints have gone. */
  #askFallback(now: Instant, replica: number): void {
    const { env, admitted } = this;
    const fallback = (this.#fallbacks ??= new FallbackSelector(env, admitted)).nextInOrder(replica);
    if (fallback === undefined) return;
    const { id, epoch, rowId } = admitted;
    const leftMs = remainingMs(admitted, now);
    this.tracker.expectFallback(replica);
    env.effects.send(fallback, hintRead(id, epoch, leftMs, rowId.key));
  }

  /**
   * A fallback without a hint responds with an empty record, and counts too. Otherwise only the
   * keys that were written during a failure could be read during it.
   */
  override onFallbackResponse(now: Instant, fallback: NodeId, bytes: Uint8Array): void {
    const record = this.decode(bytes);
    if (record === undefined) return this.onFallbackLost(now, fallback);
    // Rule D25: Each fallback may have other writes.
    this.#hinted = this.#hinted.join(record);
    this.tracker.acceptFallback(this.#fallbacks!.onAck(fallback));
  }

  override onFallbackLost(now: Instant, fallback: NodeId): void {
    const replica = this.#fallbacks!.onLost(fallback);
    if (!this.#fallbacks!.isAnyAwaited(replica)) this.tracker.cancelFallback(replica);
    if (!this.tracker.isMet) this.ask(now);
  }

  override hasFallback(node: NodeId): boolean {
    return this.#fallbacks?.isAwaited(node) === true;
  }

  /** A slow read asks all remaining replicas, and the next fallback in place of each slow one. */
  override speculate(now: Instant): void {
    super.speculate(now);
    for (let replica = 0; replica < this.tracker.replicaCount; replica++) {
      if (this.tracker.isAwaitingFallback(replica)) this.#askFallback(now, replica);
    }
  }

  /**
   * Step 2: The join drops each version that another node has seen replaced or deleted. The
   * remaining ones are concurrent. No clock decides between them, so no write is lost.
   */
  protected override merge(): ReplicaRecord {
    const merged = super.merge();
    return this.#hinted === ReplicaRecord.EMPTY ? merged : merged.join(this.#hinted);
  }
}

export class GetOperation extends ReadOperation<ReplicaRecord> {
  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    super(env, admitted, new DynamoRead(env, admitted));
  }

  /** R nodes have responded. `stored` is a bitmask of the replicas that have the merged record. */
  protected succeed(now: Instant, merged: ReplicaRecord, stored: number): void {
    const { env, admitted, quorumRead } = this;

    // Step 3: The response has all siblings, newest first, and a context that covers them. A put
    // with that context replaces exactly these versions, which is how a client reconciles them.
    const receipt = this.receipt(quorumRead.tracker, stored, 1);
    const outcome = merged.only
      ? onlyValueOutcome(env, admitted.request, merged.bytes, merged.only, receipt)
      : valueOutcome(env, admitted, merged.record, receipt);
    this.respond(now, outcome);

    // Step 4: Each replica that has returned less gets the merged record, even if it responds late.
    // A repair creates no version, so it is safe to lose, delay or repeat it.
    quorumRead.startReadRepair(now, 0);
  }

  /** Whether R is 1 and this node is a replica, as in an embedded store. */
  static isLocalQuorum(env: DynamoEnv, { partition, key }: RowId, rules: BucketRules): boolean {
    const layout = env.layout();
    const set = env.replicaSets.of(layout, partition, PLAIN_GET, rules);
    // Rule D30: Any other get needs the row of another node.
    if ("kind" in set || set.readNeeded > 1 || !set.replicas.includes(env.self)) return false;
    return layout.catalogue.of(key)?.r === undefined && !env.liveness.isDegraded(env.self);
  }

  /**
   * A get whose quorum is the local row has nothing to ask, merge or repair. A caller in this
   * process therefore gets that row at once. The result is null if there is no row, and undefined
   * if the get needs the steps above, for example because the row has siblings.
   */
  static fromLocalRow(
    now: Instant,
    env: CoordinatorEnv,
    { partition, key }: RowId,
  ): OnlyValue | null | undefined {
    const record = env.localReplica.recordBytes(partition, key);
    if (record === DAMAGED) return undefined;
    // Rule L19: An expired value needs an operation, which may have to delete it first.
    const only = record && onlyValueOf(record, env.wall.ms);
    if (record !== undefined && only === undefined) return undefined;
    env.sizeLimits.onUse(now, key);
    env.effects.emit({
      kind: "request-finished",
      operation: "get",
      key,
      outcome: only === undefined ? "not-found" : "found",
      elapsedMs: 0,
      needed: 1,
      replicaCount: env.layout().owners(partition).length,
      isForwarded: false,
      traceparent: "",
    });
    return only === undefined ? null : new OnlyValue(only, record!);
  }
}

/** A row with one value. Most callers do not ask for its version. */
class OnlyValue {
  readonly only: Sibling;
  readonly record: Uint8Array;

  constructor(only: Sibling, record: Uint8Array) {
    this.only = only;
    this.record = record;
  }

  get value(): Uint8Array {
    return this.only.value;
  }

  get version(): KeyVersion {
    return versionOfDot(identityOf(this.record).dot);
  }
}
