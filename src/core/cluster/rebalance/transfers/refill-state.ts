/**
 * The partitions for which this node may lack writes that it once acknowledged.
 *
 * The set is persisted as a bitmap in a row that is stamped with the node's actor ID. An empty,
 * restored or copied disk has no such row, so all partitions are incomplete. A crash before the
 * row is durable merely repeats some work.
 *
 * Partitions that the node does not own stay in the set. A node with a new disk may start with an
 * old layout, and learn only later that it owns them.
 *
 * After the bitmap, the row lists the skipped replicas, each followed by a space.
 */
import { utf8Decode, utf8Encode } from "../../../base/utf8.ts";
import type { NodeId } from "../../../model/node-id.ts";
import type { SystemRows } from "../system-rows.ts";

const ROW = "incomplete";

export class RefillState {
  /** True if the node started with an empty disk, as opposed to a restored or partly filled one. */
  readonly startedEmpty: boolean;
  readonly #rows: SystemRows;
  readonly #bitmap: Uint8Array;
  #skipped: readonly NodeId[];
  #openWrites = 0;
  #isDirty = false;

  constructor(rows: SystemRows, partitionCount: number) {
    this.#rows = rows;
    this.startedEmpty = rows.get(ROW) === undefined;
    const length = Math.ceil(partitionCount / 8);
    const stored = rows.getStamped(ROW);
    this.#bitmap = new Uint8Array(length).fill(0xff);
    // Rule A14: only a row that this actor has written shows that a partition is complete.
    if (stored !== undefined && stored.length >= length) {
      this.#bitmap.set(stored.subarray(0, length));
    }
    const names = stored && utf8Decode(stored.subarray(length));
    this.#skipped = (names ?? "").split(" ").slice(0, -1) as NodeId[];
  }

  /**
   * The replicas that were down when this node replaced lost rows with those of the others. A write
   * that a quorum has acknowledged may be on one of them alone, so they are not replaced.
   */
  get skipped(): readonly NodeId[] {
    return this.#skipped;
  }

  /** They are stored with the next write of the row. */
  set skipped(replicas: readonly NodeId[]) {
    const unique = [...new Set(replicas)];
    this.#isDirty ||= unique.join() !== this.#skipped.join();
    this.#skipped = unique;
  }

  has(partition: number): boolean {
    return (this.#bitmap[partition >> 3]! & (1 << (partition & 7))) !== 0;
  }

  /** A crash may undo this. The commit log, which asks for it, then asks again. */
  add(partition: number): void {
    this.#bitmap[partition >> 3]! |= 1 << (partition & 7);
  }

  /** The rows of these partitions must be durable already. */
  remove(partitions: readonly number[]): void {
    for (const partition of partitions) {
      this.#isDirty ||= this.has(partition);
      this.#bitmap[partition >> 3]! &= ~(1 << (partition & 7));
    }
    // The completions that arrive during a write share the next one.
    if (this.#openWrites === 0) this.persist();
  }

  /** Does not wait for an earlier write, so that the state is durable before any later row. */
  persist(): void {
    if (!this.#isDirty) return;
    this.#openWrites++;
    this.#isDirty = false;
    const names = utf8Encode(this.#skipped.map((id) => `${id} `).join(""));
    this.#rows.putStamped(ROW, Uint8Array.from([...this.#bitmap, ...names]), () => {
      this.#openWrites--;
      this.persist();
    });
  }
}
