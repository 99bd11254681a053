/**
 * Registers on their way into a backup: the owners of a partition name them, and each is read
 * through the cluster as any client reads it. So what only some owners have accepted is settled
 * first, and not guessed.
 */
import { GrammeError } from "../../../client/request/gramme-error.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { BackupError } from "./backup-error.ts";
import { type BlockSink, EntryBlocks } from "./entry-blocks.ts";
import type { BackedUpRegisters } from "./manifest.ts";
import type { PatientCalls } from "../../../client/scan/patient-calls.ts";
import { RegisterKeys } from "../../../client/scan/register-keys.ts";
import type { CopyDoor } from "./copy-door.ts";
import { RegisterCalls } from "./register-calls.ts";

export interface RegisterPlan {
  /** Registers without a majority of their owners do not fail the backup. */
  readonly isPartial: boolean;
  /** No client can read it, whoever is there: the key has an ordinary value too. */
  readonly onUnreadable: (partition: number, key: Key) => void;
}

/** Of one partition. */
const READS_AT_ONCE = 8;
const SHORT = "short";

export class RegisterCopies {
  readonly #keys: RegisterKeys;
  readonly #calls: RegisterCalls;
  readonly #sink: BlockSink;
  readonly #plan: RegisterPlan;

  constructor(calls: PatientCalls<CopyDoor>, sink: BlockSink, plan: RegisterPlan) {
    this.#keys = new RegisterKeys(calls);
    this.#calls = new RegisterCalls(calls.door);
    this.#sink = sink;
    this.#plan = plan;
  }

  /**
   * Nothing where there are none. Rejects with a BackupError when some are missing, unless the
   * backup may be partial.
   */
  async copy(partition: number): Promise<BackedUpRegisters | undefined> {
    const { keys, problem } = await this.#keys.of(partition);
    if (problem !== undefined) {
      this.#miss(`too few owners of partition ${partition} can name its registers: ${problem}`);
    }
    const blocks = new EntryBlocks(partition, "registers", this.#sink);
    const isRead = await this.#readAll(partition, [...keys], blocks);
    await blocks.write();
    const complete = isRead && problem === undefined;
    const { sum } = blocks;
    if (sum.entries === 0 && complete) return undefined;
    return { count: sum.entries, bytes: sum.bytes, digest: sum.digest(), complete };
  }

  /** False when there was no majority for one: then there is none for the others either. */
  async #readAll(partition: number, keys: readonly Key[], blocks: EntryBlocks): Promise<boolean> {
    for (let at = 0; at < keys.length; at += READS_AT_ONCE) {
      const some = keys.slice(at, at + READS_AT_ONCE);
      const values = await Promise.all(some.map((key) => this.#read(partition, key)));
      for (const [index, value] of values.entries()) {
        if (value === undefined || value === SHORT) continue;
        if (!blocks.hasRoomFor(value)) await blocks.write();
        blocks.add(some[index]!, value);
      }
      if (values.includes(SHORT)) return false;
    }
    return true;
  }

  /** Nothing when it was deleted. */
  async #read(partition: number, key: Key): Promise<Uint8Array | undefined | typeof SHORT> {
    try {
      return (await this.#calls.get(key)).value;
    } catch (error) {
      if (!(error instanceof GrammeError)) throw error;
      if (error.retryable) {
        this.#miss(`the register of ${JSON.stringify(key)} cannot be read: ${error.message}`);
        return SHORT;
      }
      this.#plan.onUnreadable(partition, key);
      return undefined;
    }
  }

  #miss(what: string): void {
    if (this.#plan.isPartial) return;
    const hint = "try again when most owners run, or add --partial for a backup without some";
    throw new BackupError("unavailable", what, hint);
  }
}
