/**
 * Which keys a partition has, so that none is missing whose write was acknowledged before.
 *
 *     all owners tell theirs ───────────────────────────────────▶ complete: one of them has it
 *     one is away ─▶ others tell what they keep for owners
 *                 ─▶ the owners that are there tell theirs ─────▶ complete, if fewer are silent
 *                                                                  than hold every write
 *
 * A write is held by as many nodes as it asked for, most of the owners at least, and only one of
 * them must be an owner: others may have stood in. So with an owner away, what the others keep
 * counts. They tell it first: what has gone home by the time that they are asked is with an owner,
 * who is asked after that.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { levelCount } from "../../core/replication/coordinator/quorum.ts";
import { failed } from "../../core/protocol/outcomes.ts";
import type { Level } from "../../core/protocol/requests.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { KeyUnion } from "./key-union.ts";
import { readReplica, type ReadFailure } from "./read-replica.ts";
import type { RetryingCalls } from "./retrying-calls.ts";
import { ScanFailure } from "./scan-failure.ts";

/** For nodes that are restarting, or that nobody has tried since they are back. */
const RETRY_WINDOW_MS = 3_000;
const RETRY_DELAY_MS = 100;

export interface KeyRange {
  readonly partition: number;
  /** A bucket, a slash, and how its keys begin. */
  readonly keyPrefix: string;
  /** A hash: those before are passed over. */
  readonly from: number;
  /** So many owners are enough. By default there must be so many that no key is missing. */
  readonly r: Level;
}

export interface KeyLister {
  /** Rejects with a ScanFailure when too few nodes can be asked. */
  list(range: KeyRange): Promise<KeyUnion>;
}

export class PartitionKeys implements KeyLister {
  readonly #calls: RetryingCalls;
  readonly #retryWindowMs: number;
  /** Owners that were silent: while they are, others are asked at once what they keep. */
  readonly #unresponsive: Set<NodeId> = new Set();

  constructor(calls: RetryingCalls, retryWindowMs: number = RETRY_WINDOW_MS) {
    this.#calls = calls;
    this.#retryWindowMs = retryWindowMs;
  }

  async list(range: KeyRange): Promise<KeyUnion> {
    const deadlineAt = performance.now() + this.#retryWindowMs;
    for (;;) {
      const layout = this.#calls.backend.layout();
      const owners = layout.owners(range.partition);
      const isAnyDown = owners.some((owner) => this.#unresponsive.has(owner));
      const union = new KeyUnion(range.from);
      const hintFailures = isAnyDown ? await this.#readHints(layout, range, union) : [];
      const failures = await this.#read(owners, range, union);
      if (failures.length === 0) return union;
      if (range.r !== "default" && owners.length - failures.length >= neededOf(range.r, owners)) {
        return union;
      }
      const allUnresponsive = failures.every(({ isUnresponsive }) => isUnresponsive);
      const isEnough = failures.length + hintFailures.length < (owners.length >> 1) + 1;
      if (isAnyDown && allUnresponsive && isEnough) return union;
      // An owner is away since just now: then others are asked as well.
      if (!isAnyDown && allUnresponsive) continue;
      // Nodes come back, and a partition that has gone to others is found there in a moment.
      if (performance.now() > deadlineAt) {
        throw quorumFailure(range, owners, [...failures, ...hintFailures]);
      }
      await sleep(RETRY_DELAY_MS);
    }
  }

  async #read(
    owners: readonly NodeId[],
    range: KeyRange,
    union: KeyUnion,
  ): Promise<readonly ReadFailure[]> {
    const reading = async (owner: NodeId): Promise<ReadFailure | undefined> => {
      const failures = await this.#readOne(owner, range, union, false);
      if (failures?.isUnresponsive === true) this.#unresponsive.add(owner);
      else this.#unresponsive.delete(owner);
      return failures;
    };
    return failuresOf(await Promise.all(owners.map(reading)));
  }

  /** Owners tell what they have anyway. */
  async #readHints(
    layout: Layout,
    range: KeyRange,
    union: KeyUnion,
  ): Promise<readonly ReadFailure[]> {
    const owners = layout.owners(range.partition);
    const others = layout.nodes.filter(({ id }) => !owners.includes(id));
    const reading = others.map(({ id }) => this.#readOne(id, range, union, true));
    return failuresOf(await Promise.all(reading));
  }

  #readOne(
    node: NodeId,
    { partition, keyPrefix }: KeyRange,
    union: KeyUnion,
    isHinted: boolean,
  ): Promise<ReadFailure | undefined> {
    return readReplica(this.#calls, node, {
      nextRequest: (epoch, position) => {
        return { kind: "keys-request", epoch, partition, isHinted, position, prefix: keyPrefix };
      },
      onSlice: (slice) => union.add(slice),
    });
  }
}

function neededOf(r: Exclude<Level, "default">, owners: readonly NodeId[]): number {
  return levelCount(r, owners.length) ?? owners.length;
}

function failuresOf(responses: readonly (ReadFailure | undefined)[]): readonly ReadFailure[] {
  return responses.filter((response) => response !== undefined);
}

function quorumFailure(
  { partition }: KeyRange,
  owners: readonly NodeId[],
  failures: readonly ReadFailure[],
): ScanFailure {
  const problems = failures.map(({ problem }) => problem).join("; ");
  const detail = `keys of partition ${partition} may be missing: ${problems}`;
  // So many nodes hold a write, so one of them is among all others.
  const needed = owners.length - (owners.length >> 1);
  const got = Math.max(0, owners.length - failures.length);
  return new ScanFailure(failed("QUORUM_NOT_MET", detail, { needed, got }));
}
