/**
 * Dynamo's put, as in sections 4.5 and 4.6 of the paper. Any replica of the key coordinates it.
 *
 *     1. create a new version    2. store it locally    3. send it to all N replicas
 *     4. respond once W nodes have stored it    5. give a hint to a fallback for a failed replica
 *
 * Replicas merge versions, in any order and any number of times. A put therefore needs no lock and
 * no agreement, and two concurrent puts become siblings. Deletes, mutations and batches take the
 * same steps. `write.ts` has what surrounds them: the reads that some writes need first, the
 * timers, and layout changes. Under load, `fast-path.ts` takes the first four steps for many puts
 * at once.
 */
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import type { RowDelta } from "../protocol/messages.ts";
import type { Commit } from "../plans/plan.ts";
import { DynamoWrite } from "./write.ts";

const TOO_FEW_LEFT =
  "too few replicas stored the write; the others disconnected or rejected it (for example, " +
  "because of a full disk)";

export class PutOperation extends DynamoWrite {
  protected write(now: Instant): void {
    const { env, admitted, plan } = this;

    // Step 1: The plan creates the version (`plans/value-plan.ts`). It has a new dot of this node,
    // and the context of the versions that it replaces. These two are the paper's vector clock.
    const version = plan.run(now, this);
    if (version === undefined) return;
    if (version.kind !== "commit") return this.finish(now, version);

    // Nothing is stored yet, so this is the last moment at which the write can fail definitely.
    const problem = this.checkCommit(version);
    if (problem !== undefined) return this.finish(now, problem);

    // Step 2: The local row comes first, because the next version of the key follows from it. The
    // disk acknowledges it like any other replica, so it counts toward W only once it is durable.
    const waiter = { to: env.self, id: admitted.id };
    const rows = env.localReplica.storeRows(admitted.rowId.partition, version.changes, waiter);
    if (typeof rows === "string") this.onLocalRefusal(now, version, rows);
    else this.replicate(now, version, rows, true);
  }

  /** Step 3: Every replica gets the version. W decides only when the client gets its response. */
  protected replicate(
    now: Instant,
    version: Commit,
    rows: readonly RowDelta[],
    isStored: boolean,
  ): void {
    const { env, admitted, sender, tracker } = this;
    this.beginSending(now, version, rows);
    for (let replica = 0; replica < admitted.writeReplicas.length; replica++) {
      const node = admitted.writeReplicas[replica]!;
      if (node === env.self) {
        if (!isStored) tracker.reject(replica);
      } else if (env.liveness.isConnected(node)) sender.send(replica);
      else this.#onFailed(now, replica);
    }
    this.endSending(now);
    this.#decide(now);
  }

  override onWriteAck(now: Instant, replica: number): void {
    if (!this.sender.isSent) return;
    this.sender.onResponse(now, replica);
    this.tracker.accept(replica);
    this.#decide(now);
  }

  /** The replica has disconnected, has been declared dead, or has rejected the write. */
  onLost(now: Instant, replica: number): void {
    if (!this.sender.isSent) return;
    if (this.tracker.isPending(replica)) this.#onFailed(now, replica);
    this.#decide(now);
  }

  /** A slow replica gets a fallback too, but still counts if it responds first. */
  protected onSlow(now: Instant): void {
    for (const replica of this.sender.overdue(now)) this.#handOff(now, replica);
    this.#decide(now);
  }

  override onHintAck(now: Instant, fallback: NodeId): void {
    this.tracker.acceptFallback(this.sender.fallbacks.onAck(fallback));
    this.#decide(now);
  }

  override onFallbackLost(now: Instant, fallback: NodeId): void {
    const replica = this.sender.fallbacks.onLost(fallback);
    if (!this.tracker.isHinted(replica)) {
      if (!this.sender.fallbacks.isAnyAwaited(replica)) this.tracker.cancelFallback(replica);
      this.#handOff(now, replica);
    }
    this.#decide(now);
  }

  /**
   * Step 4: The write succeeds once W distinct nodes have it on disk. A sloppy quorum counts
   * fallbacks, as long as one of the nodes is a replica. A strict quorum counts only replicas, so
   * with R + W > N every later read includes one of them.
   *
   * A version that has been sent can spread by repair at any later time. A write that misses its
   * quorum has therefore not failed: its outcome is unknown.
   */
  #decide(now: Instant): void {
    const { tracker } = this;
    if (!this.hasResponded && tracker.isMet) this.onQuorum(now);
    else if (!this.hasResponded && tracker.isImpossible) this.respondUnknown(now, TOO_FEW_LEFT);
    // The operation stays open after its response, because a late replica may still need a hint.
    if (this.hasResponded) this.linger(now, tracker.isComplete);
  }

  #onFailed(now: Instant, replica: number): void {
    this.tracker.reject(replica);
    if (!this.sender.fallbacks.has(replica)) this.#handOff(now, replica);
  }

  /**
   * Step 5: The next node after the replicas stores the version as a hint, which names the replica.
   * It delivers the hint when that replica returns (`replication/handoff/`). Without a fallback,
   * this node keeps the hint. That one does not count, because the local row counts already.
   */
  #handOff(now: Instant, replica: number): void {
    const fallback = this.sender.nextFallback(replica);
    if (fallback === undefined) return this.sender.storeHint(now, replica);
    this.tracker.expectFallback(replica);
    this.sender.sendHint(now, replica, fallback);
  }
}
