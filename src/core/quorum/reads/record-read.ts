/** The quorum read of one key's record. */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import {
  ABSENT_DIGEST,
  decodeRecord,
  digestOf,
  encodeRecord,
  type RecordDigest,
} from "../../model/causality/record-codec.ts";
import { EMPTY_RECORD, type CausalRecord } from "../../model/causality/record.ts";
import type { Sibling } from "../../model/causality/register.ts";
import { onlyValueOf } from "../../model/causality/simple-overwrite.ts";
import type { NodeId } from "../../model/node-id.ts";
import { type ReplicationMessage, read, readRepair } from "../../protocol/messages.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest, countForwarder, remainingMs } from "../operation.ts";
import { type Mergeable, QuorumRead } from "./quorum-read.ts";

/** The record that a node has returned. A get of a single value never needs to decode it. */
export class ReplicaRecord implements Mergeable<ReplicaRecord> {
  static readonly EMPTY: ReplicaRecord = new ReplicaRecord(EMPTY_RECORD);
  /** The value and the encoding of a record that has just one value, without a TTL. */
  readonly only: Sibling | undefined;
  readonly bytes: Uint8Array;
  #record: CausalRecord | undefined;

  constructor(record: CausalRecord | undefined, only?: Sibling, bytes: Uint8Array = EMPTY_BYTES) {
    this.#record = record;
    this.only = only;
    this.bytes = bytes;
  }

  /** Returns undefined if the bytes are damaged. */
  static of(bytes: Uint8Array): ReplicaRecord | undefined {
    const only = onlyValueOf(bytes);
    if (only !== undefined) return new ReplicaRecord(undefined, only, bytes);
    const record = decodeRecord(bytes);
    return record && new ReplicaRecord(record);
  }

  get record(): CausalRecord {
    return (this.#record ??= decodeRecord(this.bytes)!);
  }

  join(other: ReplicaRecord): ReplicaRecord {
    const joined = this.record.join(other.record);
    return joined === this.record ? this : new ReplicaRecord(joined);
  }

  absorbs(other: ReplicaRecord): boolean {
    return this === other || this.record.absorbs(other.record);
  }
}

export class RecordRead extends QuorumRead<ReplicaRecord> {
  #digest: RecordDigest = ABSENT_DIGEST;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    super(env, admitted, ReplicaRecord.EMPTY);
  }

  protected readLocal(): ReplicaRecord | typeof DAMAGED {
    const { rowId } = this.admitted;
    const bytes = this.env.localReplica.recordBytes(rowId.partition, rowId.key);
    if (bytes === DAMAGED) return DAMAGED;
    const record = bytes === undefined ? ReplicaRecord.EMPTY : ReplicaRecord.of(bytes);
    if (record === undefined) return DAMAGED;
    if (bytes !== undefined) this.#digest = digestOf(bytes);
    countForwarder(this.admitted, this.#digest, this.tracker);
    return record;
  }

  protected rereadLocal(): ReplicaRecord | typeof DAMAGED {
    const { rowId } = this.admitted;
    const row = this.env.localReplica.load(rowId.partition, rowId.key);
    return row === DAMAGED ? DAMAGED : new ReplicaRecord(row.record);
  }

  protected request(now: Instant): ReplicationMessage {
    const { id, epoch, rowId } = this.admitted;
    return read(id, epoch, remainingMs(this.admitted, now), rowId.key, this.#digest);
  }

  protected decode(bytes: Uint8Array): ReplicaRecord | undefined {
    return bytes.length === 0 ? ReplicaRecord.EMPTY : ReplicaRecord.of(bytes.slice());
  }

  protected repair(
    target: NodeId,
    { record }: ReplicaRecord,
    _theirs: unknown,
    late: boolean,
  ): void {
    const { rowId, epoch, gcEpoch } = this.admitted;
    const { effects, localReplica, self } = this.env;
    const bytes = encodeRecord(record);
    if (target === self) localReplica.repair(rowId, { record, bytes });
    else effects.send(target, readRepair(epoch, gcEpoch, rowId.key, bytes));
    effects.emit({ kind: "read-repaired", key: rowId.key, target, late });
  }
}
