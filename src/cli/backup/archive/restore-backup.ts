/**
 * Restores a backup into a running cluster, of whatever size: it is checked first, then every
 * record is sent to all owners of its key there, and joined with what they hold.
 *
 * Joining undoes nothing: what the cluster knows that is newer stays, what is concurrent becomes a
 * sibling, and what was already there changes nothing, so a restore that was interrupted is run
 * again from the beginning. An owner holds a record when it has made it durable. Registers of `cas`
 * buckets are put by way of the cluster instead: `restore-registers.ts`.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { BackupError } from "./backup-error.ts";
import { entriesIn } from "./backup-format.ts";
import { blocksOf } from "./backup-reader.ts";
import type { CheckedBackup } from "./check.ts";
import { checkBackup } from "./check.ts";
import type { PatientCalls } from "../../../client/scan/patient-calls.ts";
import type { CopyDoor } from "./copy-door.ts";
import { RecordLane, type LaneResult } from "./record-lane.ts";
import { PIECE_BYTES_MAX, piecesOf } from "./record-pieces.ts";
import { type RegistersReport, RestoredRegisters } from "./restore-registers.ts";
import type { KeyRecord } from "../../../core/wire/copy-codec.ts";

export interface RestorePlan {
  readonly onChecked: (bytes: number, totalBytes: number) => void;
  readonly onSent: (bytes: number, totalBytes: number) => void;
}

export interface RestoreReport {
  readonly backup: CheckedBackup;
  /** Records that were sent: one for each key, but for keys of very large partitions. */
  readonly records: number;
  /** At index n: records that n owners hold. */
  readonly heldBy: readonly number[];
  /** Owners that each key has. */
  readonly owners: number;
  /** Most of them. */
  readonly quorum: number;
  /** Records that fewer owners hold. */
  readonly belowQuorum: number;
  /** Why an owner does not hold a record, and how often. */
  readonly refusals: ReadonlyMap<Exclude<LaneResult, "held">, number>;
  readonly silent: ReadonlyMap<NodeId, string>;
  readonly registers: RegistersReport;
}

/** Rejects with a BackupError, before anything is sent, when the backup is not good. */
export async function restoreBackup(
  calls: PatientCalls<CopyDoor>,
  dir: string,
  plan: RestorePlan,
): Promise<RestoreReport> {
  const backup = await checkBackup(dir, plan.onChecked);
  const [first] = backup.damage;
  if (first !== undefined) {
    const place = first.file === null ? `partition ${first.partition}` : first.file;
    const message = `${dir}: the backup is damaged, nothing was restored: ${place}: ${first.what}`;
    throw new BackupError("damaged", message, "gramme verify names every damaged place");
  }
  const restore = new Restore(calls);
  const registers = new RestoredRegisters(calls.door);
  const totalBytes = backup.manifest.files.reduce((sum, { bytes }) => sum + bytes, 0);
  for await (const place of blocksOf(dir, backup.manifest)) {
    const entries = place.kind === "block" ? [...entriesIn(place.body, place.length)] : [undefined];
    for (const entry of entries) {
      // It was good a moment ago.
      if (entry === undefined) throw changed(dir, place.file);
      const isRegister = place.kind === "block" && place.content === "registers";
      if (isRegister) await registers.add(entry.key, entry.record);
      else await restore.send(entry);
    }
    if (place.kind === "block") plan.onSent(place.body.length, totalBytes);
  }
  return { ...(await restore.end()), backup, registers: await registers.end() };
}

/** Of partitions that go to other owners meanwhile. */
interface MovedRecord {
  readonly record: KeyRecord;
  readonly tries: number;
}

const MOVED_MAX = 256;
const MOVED_TRIES_MAX = 20;
const MOVED_AGAIN_MS = 100;

class Restore {
  readonly #calls: PatientCalls;
  readonly #lanes: Map<NodeId, RecordLane> = new Map();
  readonly #heldBy: number[];
  readonly #refusals: Map<Exclude<LaneResult, "held">, number> = new Map();
  readonly #moved: MovedRecord[] = [];
  #records = 0;

  constructor(calls: PatientCalls) {
    this.#calls = calls;
    this.#heldBy = new Array<number>(calls.door.layout().ownersEach + 1).fill(0);
  }

  async send(record: KeyRecord): Promise<void> {
    this.#records++;
    await this.#send({ record, tries: 1 });
    if (this.#moved.length >= MOVED_MAX) await this.#sendMoved();
  }

  /** To all who hold its key: also to those that it is moving to. */
  async #send({ record: { key, record }, tries }: MovedRecord): Promise<void> {
    const layout = this.#calls.door.layout();
    const { owners, all } = layout.holders(layout.partitioner.of(key));
    const pieces = piecesOf(record, PIECE_BYTES_MAX);
    const results: LaneResult[] = [];
    let heldCount = 0;
    let nodesLeft = all.length;
    const onNode = (): void => {
      if (--nodesLeft > 0) return;
      const isMoved = results.some((result) => result === "stale-epoch" || result === "not-owner");
      if (isMoved && tries < MOVED_TRIES_MAX) {
        this.#moved.push({ record: { key, record }, tries: tries + 1 });
      } else {
        this.#count(heldCount, results);
      }
    };
    for (const node of all) {
      let piecesLeft = pieces.length;
      let isHeld = true;
      const onPiece = (result: LaneResult): void => {
        if (result !== "held") {
          isHeld = false;
          results.push(result);
        }
        if (--piecesLeft > 0) return;
        if (isHeld && owners.includes(node)) heldCount++;
        onNode();
      };
      for (const piece of pieces) await this.#laneTo(node).add({ key, record: piece }, onPiece);
    }
  }

  #count(heldCount: number, results: readonly LaneResult[]): void {
    const last = this.#heldBy.length - 1;
    this.#heldBy[Math.min(heldCount, last)]!++;
    for (const result of results) {
      if (result !== "held") this.#refusals.set(result, (this.#refusals.get(result) ?? 0) + 1);
    }
  }

  /** By then it is known where they belong. To join a record twice is harmless. */
  async #sendMoved(): Promise<void> {
    const moved = this.#moved.splice(0);
    await sleep(MOVED_AGAIN_MS);
    for (const each of moved) await this.#send(each);
  }

  async end(): Promise<Omit<RestoreReport, "backup" | "registers">> {
    for (;;) {
      await Promise.all([...this.#lanes.values()].map((lane) => lane.end()));
      if (this.#moved.length === 0) break;
      await this.#sendMoved();
    }
    const owners = this.#heldBy.length - 1;
    const quorum = Math.floor(owners / 2) + 1;
    const belowQuorum = this.#heldBy.slice(0, quorum).reduce((sum, count) => sum + count, 0);
    return {
      records: this.#records,
      heldBy: this.#heldBy,
      owners,
      quorum,
      belowQuorum,
      refusals: this.#refusals,
      silent: this.#calls.problems,
    };
  }

  #laneTo(node: NodeId): RecordLane {
    let lane = this.#lanes.get(node);
    if (lane === undefined) {
      lane = new RecordLane(node, this.#calls);
      this.#lanes.set(node, lane);
    }
    return lane;
  }
}

function changed(dir: string, file: string): BackupError {
  return new BackupError("damaged", `${dir}: ${file} has changed since it was checked`);
}
