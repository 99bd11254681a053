/**
 * Verifies a backup: checks every block and record, and compares the totals of each partition with
 * the manifest.
 */
import { decodeRecord } from "../../../core/model/causality/record-codec.ts";
import { decodeEntries } from "./backup-format.ts";
import { type CorruptRegion, type ReadBlock, readBlocks, readManifest } from "./backup-reader.ts";
import { PartitionDigest } from "./block-buffer.ts";
import type { BackedUpPartition, Manifest } from "./manifest.ts";

export interface VerifiedBackup {
  readonly manifest: Manifest;
  /** These three totals count only intact data. */
  readonly entries: number;
  readonly tombstones: number;
  readonly bytes: number;
  /** The corrupt locations and mismatched partitions. Empty for an intact backup. */
  readonly damage: readonly BackupDamage[];
  /** The partitions that the backup does not include. */
  readonly missing: readonly number[];
}

export interface BackupDamage {
  /** Null if the problem concerns a whole partition. */
  readonly file: string | null;
  readonly offset: number | null;
  readonly partition: number | null;
  readonly problem: string;
}

/** Rejects with a BackupError if the manifest cannot be read. */
export async function verifyBackup(
  dir: string,
  onRead: (bytes: number, totalBytes: number) => void,
): Promise<VerifiedBackup> {
  const manifest = await readManifest(dir);
  const totalBytes = manifest.files.reduce((sum, { bytes }) => sum + bytes, 0);
  const verifier = new BackupVerifier(manifest);
  for await (const block of readBlocks(dir, manifest)) {
    if (block.kind === "block") onRead(block.body.length, totalBytes);
    verifier.add(block);
  }
  return verifier.end();
}

class BackupVerifier {
  readonly #manifest: Manifest;
  readonly #digests: PartitionDigest[];
  readonly #damage: BackupDamage[] = [];
  #tombstones = 0;

  constructor(manifest: Manifest) {
    this.#manifest = manifest;
    this.#digests = manifest.partitions.map(() => new PartitionDigest());
  }

  add(block: ReadBlock | CorruptRegion): void {
    const { file, offset } = block;
    if (block.kind === "bad") {
      this.#damage.push({ file, offset, partition: null, problem: block.problem });
      return;
    }
    const { partition, body, length } = block;
    const sum = this.#digests[partition];
    const damage = (problem: string): number =>
      this.#damage.push({ file, offset, partition, problem });
    if (sum === undefined) return void damage("the block's partition is not in the manifest");
    for (const entry of decodeEntries(body, length)) {
      if (entry === undefined) return void damage("the entries are malformed");
      const { key, record, start, end } = entry;
      if (!this.#isRecord(record)) {
        damage(`the record of ${JSON.stringify(key)} is malformed`);
        continue;
      }
      sum.add(body, start, end, key.length + record.length);
    }
  }

  end(): VerifiedBackup {
    const missing: number[] = [];
    let entries = 0;
    let bytes = 0;
    for (const expected of this.#manifest.partitions) {
      const { partition, read } = expected;
      const sum = this.#digests[partition]!;
      entries += sum.entries;
      bytes += sum.bytes;
      if (read.length === 0) missing.push(partition);
      this.#compare(partition, describeMismatch(sum, expected));
    }
    const damage = this.#damage;
    const tombstones = this.#tombstones;
    return { manifest: this.#manifest, entries, tombstones, bytes, damage, missing };
  }

  #isRecord(bytes: Uint8Array): boolean {
    const record = decodeRecord(bytes);
    if (record?.isTombstone === true) this.#tombstones++;
    return record !== undefined;
  }

  #compare(partition: number, problem: string | undefined): void {
    if (problem !== undefined) this.#damage.push({ file: null, offset: null, partition, problem });
  }
}

type PartitionTotals = Pick<BackedUpPartition, "entries" | "bytes" | "digest">;

function describeMismatch(
  sum: PartitionDigest,
  { entries, bytes, digest }: PartitionTotals,
): string | undefined {
  if (sum.entries !== entries) return `found ${sum.entries} entries, expected ${entries}`;
  if (sum.bytes !== bytes) return `found ${sum.bytes} bytes, expected ${bytes}`;
  const found = sum.digest();
  return found === digest ? undefined : `found digest ${found}, expected ${digest}`;
}
