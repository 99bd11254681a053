/** The quorum read of one key's record. */
import type { Instant } from "../../base/instant.ts";
import {
  ABSENT_DIGEST,
  decodeRecord,
  digestOf,
  encodeRecord,
  type RecordDigest,
} from "../../model/causality/record-codec.ts";
import { EMPTY_RECORD, type CausalRecord } from "../../model/causality/record.ts";
import type { NodeId } from "../../model/node-id.ts";
import { type ReplicationMessage, read, readRepair } from "../../protocol/messages.ts";
import { DAMAGED } from "../../storage/engine.ts";
import type { CoordinatorEnv } from "../env.ts";
import { type AdmittedRequest, countForwarder, remainingMs } from "../operation.ts";
import { QuorumRead } from "./quorum-read.ts";

/** The state of a read that the fast path has started. `acked` and `awaited` are bitmasks. */
export interface StartedRead {
  readonly record: CausalRecord;
  readonly digest: RecordDigest;
  readonly acked: number;
  readonly awaited: number;
}

export class RecordRead extends QuorumRead<CausalRecord> {
  #digest: RecordDigest = ABSENT_DIGEST;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    super(env, admitted, EMPTY_RECORD);
  }

  /** The local row is not read again, because pending digest matches refer to `record`. */
  resume({ record, digest, acked, awaited }: StartedRead): void {
    this.#digest = digest;
    this.resumeWith(record, acked, awaited);
  }

  protected readLocal(): CausalRecord | typeof DAMAGED {
    const { rowId } = this.admitted;
    const bytes = this.env.localReplica.recordBytes(rowId.partition, rowId.key);
    if (bytes === DAMAGED) return DAMAGED;
    const record = bytes === undefined ? EMPTY_RECORD : decodeRecord(bytes);
    if (record === undefined) return DAMAGED;
    if (bytes !== undefined) this.#digest = digestOf(bytes);
    countForwarder(this.admitted, this.#digest, this.tracker);
    return record;
  }

  protected rereadLocal(): CausalRecord | typeof DAMAGED {
    const { rowId } = this.admitted;
    const row = this.env.localReplica.load(rowId.partition, rowId.key);
    return row === DAMAGED ? DAMAGED : row.record;
  }

  protected request(now: Instant): ReplicationMessage {
    const { id, epoch, rowId } = this.admitted;
    return read(id, epoch, remainingMs(this.admitted, now), rowId.key, this.#digest);
  }

  protected decode(bytes: Uint8Array): CausalRecord | undefined {
    return bytes.length === 0 ? EMPTY_RECORD : decodeRecord(bytes.slice());
  }

  protected repair(target: NodeId, merged: CausalRecord, _theirs: unknown, late: boolean): void {
    const { rowId, epoch, gcEpoch } = this.admitted;
    const { effects, localReplica, self } = this.env;
    const bytes = encodeRecord(merged);
    if (target === self) localReplica.repair(rowId, { record: merged, bytes });
    else effects.send(target, readRepair(epoch, gcEpoch, rowId.key, bytes));
    effects.emit({ kind: "read-repaired", key: rowId.key, target, late });
  }
}
