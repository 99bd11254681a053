/**
 * What peers ask of this node as an owner, or as who keeps what others have missed: judged, then
 * served.
 *
 *     its asker has given up       dropped
 *     of an era that is over       refused: it may know what was forgotten meanwhile
 *     of an earlier layout epoch   refused, and the other side learns the newer layout
 *     of a later one               kept until this node has learned it: see `early-messages.ts`
 *     of a partition not owned     refused
 *     no record                    dropped
 *     everything else              served; what is stored is answered when it is durable
 */
import type { Instant } from "../base/instant.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import type { Key } from "../model/ring/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { Effects } from "../protocol/effects.ts";
import type { DropReason } from "../protocol/events.ts";
import { type Hint, type HintedAsk, type Read, type Refusal, type Repair as RepairMessage, type Write, held, refused, same } from "../protocol/messages.ts";
import type { Handoff } from "../replication/handoff/handoff.ts";
import type { Replica } from "../replication/replica/replica.ts";
import { DAMAGED } from "../storage/engine.ts";
import { type EarlyMessage, EarlyMessages, type PartitionMessage } from "./early-messages.ts";

export interface ServiceSetup {
  readonly self: NodeId;
  readonly effects: Effects;
  readonly replica: Replica;
  readonly handoff: Handoff;
  readonly layout: () => Layout;
  readonly now: () => Instant;
  /** This peer goes by a later layout. */
  readonly onLater: (peer: NodeId, epoch: number) => void;
  /** So much was left of its asker's time when a message was sent. */
  readonly hasExpired: (remainingMs: number) => boolean;
  /** Whether nobody listens any more to what bears this era; who sent it learns why. */
  readonly isOver: (from: NodeId, era: number) => boolean;
}

export class Service {
  readonly #setup: ServiceSetup;
  readonly #early: EarlyMessages = new EarlyMessages();

  constructor(setup: ServiceSetup) {
    this.#setup = setup;
  }

  onWrite(from: NodeId, message: Write): void {
    const { id, epoch, era, remainingMs, key, delta } = message;
    const { hasExpired, isOver, replica } = this.#setup;
    if (hasExpired(remainingMs)) return this.#drop(from, "expired");
    if (isOver(from, era)) return this.#refuse(from, id, "late");
    const partition = this.#partitionOf(key);
    if (this.#isEarly(from, partition, message)) return;
    const problem =
      this.#misplaced(partition, epoch) ??
      replica.receive({ partition, key }, delta, { to: from, id });
    if (problem === "malformed") return this.#drop(from, problem);
    if (problem !== undefined) this.#refuse(from, id, problem);
  }

  onRead(from: NodeId, message: Read): void {
    const { id, epoch, remainingMs, key, digestHigh, digestLow } = message;
    const { hasExpired, replica, effects } = this.#setup;
    if (hasExpired(remainingMs)) return this.#drop(from, "expired");
    const partition = this.#partitionOf(key);
    if (this.#isEarly(from, partition, message)) return;
    const misplaced = this.#misplaced(partition, epoch);
    if (misplaced !== undefined) return this.#refuse(from, id, misplaced);
    const digest = replica.digest(partition, key);
    if (digest === DAMAGED) return this.#refuse(from, id, "damaged");
    if (digest.high === digestHigh && digest.low === digestLow) return effects.send(from, same(id));
    const bytes = replica.recordBytes(partition, key);
    if (bytes === DAMAGED) return this.#refuse(from, id, "damaged");
    effects.send(from, held(id, bytes ?? new Uint8Array(0)));
  }

  onRepair(from: NodeId, message: RepairMessage): void {
    const { epoch, era, key, record: bytes } = message;
    if (this.#setup.isOver(from, era)) return this.#drop(from, "late");
    const partition = this.#partitionOf(key);
    if (this.#isEarly(from, partition, message)) return;
    const misplaced = this.#misplaced(partition, epoch);
    if (misplaced !== undefined) return this.#drop(from, misplaced);
    if (this.mend(partition, key, bytes) === "malformed") this.#drop(from, "malformed");
  }

  /** Joins what another owner holds, unless this node cannot now. */
  mend(partition: number, key: Key, bytes: Uint8Array): "joined" | "malformed" | "refused" {
    const record = decodeRecord(bytes);
    if (record === undefined) return "malformed";
    const isJoined = this.#setup.replica.repair({ partition, key }, { record, bytes });
    return isJoined ? "joined" : "refused";
  }

  onHint(now: Instant, from: NodeId, message: Hint): void {
    const { hasExpired, isOver, handoff } = this.#setup;
    if (hasExpired(message.remainingMs)) return this.#drop(from, "expired");
    if (isOver(from, message.era)) return this.#refuse(from, message.id, "late");
    const partition = this.#partitionOf(message.key);
    if (this.#isEarly(from, partition, message)) return;
    const problem = this.#otherEpoch(partition, message.epoch) ?? handoff.take(now, from, message);
    if (problem === "malformed") return this.#drop(from, problem);
    if (problem !== undefined) this.#refuse(from, message.id, problem);
  }

  onHintedAsk(from: NodeId, message: HintedAsk): void {
    const { id, epoch, remainingMs, target, key } = message;
    const { hasExpired, handoff, effects } = this.#setup;
    if (hasExpired(remainingMs)) return this.#drop(from, "expired");
    const partition = this.#partitionOf(key);
    if (this.#isEarly(from, partition, message)) return;
    const problem = this.#otherEpoch(partition, epoch);
    if (problem !== undefined) return this.#refuse(from, id, problem);
    const record = handoff.heldFor(key, target);
    if (record === undefined) return this.#refuse(from, id, "not-owner");
    effects.send(from, held(id, record));
  }

  /** What came too early is not any more: it is served as if it came now. */
  onLayout(): readonly EarlyMessage[] {
    return this.#early.take(this.#setup.now());
  }

  #partitionOf(key: Key): number {
    return this.#setup.layout().partitioner.of(key);
  }

  /** Why a message about a partition cannot be served here: another epoch, or another owner. */
  #misplaced(partition: number, epoch: number): "stale-epoch" | "not-owner" | undefined {
    const problem = this.#otherEpoch(partition, epoch);
    if (problem !== undefined) return problem;
    const { layout, self } = this.#setup;
    return layout().isHolder(self, partition) ? undefined : "not-owner";
  }

  #otherEpoch(partition: number, epoch: number): "stale-epoch" | undefined {
    return epoch === this.#setup.layout().epochOf(partition) ? undefined : "stale-epoch";
  }

  /** Its sender knows a later layout, and tells it when asked. */
  #isEarly(from: NodeId, partition: number, message: PartitionMessage): boolean {
    const { layout, onLater, now } = this.#setup;
    if (message.epoch <= layout().epochOf(partition)) return false;
    this.#early.add(now(), from, message);
    onLater(from, message.epoch);
    return true;
  }

  #refuse(to: NodeId, id: number, reason: Refusal): void {
    this.#setup.effects.send(to, refused(id, reason, this.#setup.layout().epoch));
  }

  #drop(from: NodeId, reason: DropReason): void {
    this.#setup.effects.note({ kind: "message-dropped", from, reason });
  }
}
