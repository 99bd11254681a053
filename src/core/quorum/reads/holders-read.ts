/** The quorum read that asks replicas for the keys that may match the lookup of an index. */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/keys/key.ts";
import { decodeKeys } from "../../codec/key-codec.ts";
import type { IndexLookup, ReplicationMessage } from "../../protocol/messages.ts";
import { type Failed, failed } from "../../protocol/outcomes.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest, remainingMs } from "../operation.ts";
import { QuorumRead } from "./quorum-read.ts";
import { ReadOperation } from "./read-operation.ts";

type OnRead = (now: Instant, result: readonly Key[] | Failed) => void;

class Holders {
  readonly keys: readonly Key[];

  constructor(keys: readonly Key[]) {
    this.keys = [...new Set(keys)];
  }

  join(other: Holders): Holders {
    return this.absorbs(other) ? this : new Holders([...this.keys, ...other.keys]);
  }

  absorbs(other: Holders): boolean {
    return new Set([...this.keys, ...other.keys]).size === this.keys.length;
  }
}

export class HoldersRead extends ReadOperation<Holders> {
  readonly #onRead: OnRead;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, entry: IndexLookup, onRead: OnRead) {
    super(env, admitted, new EntryRead(env, admitted, entry));
    this.#onRead = onRead;
  }

  /** The write is rerouted instead, and reads again. */
  override get isOutdated(): boolean {
    return false;
  }

  /** A write takes effect even if its client leaves. */
  override abandon(): void {}

  giveUp(now: Instant): void {
    this.retire(now);
  }

  protected succeed(now: Instant, { keys }: Holders): void {
    this.retire(now);
    this.#onRead(now, keys);
  }

  protected override fail(now: Instant, detail: string): void {
    const { tracker, damagedReplicas } = this.quorumRead;
    const cause = damagedReplicas.map((node) => `; the index on ${node} is incomplete`);
    this.retire(now);
    const problem = `${detail}${cause.join("")}; nothing was written`;
    this.#onRead(now, failed("QUORUM_NOT_MET", problem, tracker.readFailureCounts));
  }
}

class EntryRead extends QuorumRead<Holders> {
  readonly #entry: IndexLookup;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest, entry: IndexLookup) {
    super(env, admitted, new Holders([]));
    this.#entry = entry;
  }

  protected readLocal(): Holders | typeof DAMAGED {
    const keys = this.env.indexes.holdersOf(this.admitted.rowId.partition, this.#entry);
    return keys === undefined ? DAMAGED : new Holders(keys);
  }

  protected rereadLocal(): Holders | typeof DAMAGED {
    return this.readLocal();
  }

  protected request(now: Instant): ReplicationMessage {
    const { id, epoch, rowId } = this.admitted;
    const { paths, entry } = this.#entry;
    const timing = { id, epoch, remainingMs: remainingMs(this.admitted, now) };
    return { kind: "index-read", ...timing, key: rowId.key, paths, entry };
  }

  protected decode(bytes: Uint8Array): Holders | undefined {
    const keys = decodeKeys(bytes);
    return keys && new Holders(keys);
  }

  /** The read of each key repairs its rows, and the index follows them. */
  protected repair(): void {}
}
