/**
 * How registers come to the new owners of a partition that moves.
 *
 *     old owners go by the new epoch ──keys, of most of them──▶ each register is read once
 *
 * In the epoch in which old and new owners vote together, a read has a majority of both hold what
 * it tells. After that the old ones may be left out. What is changed meanwhile is on both anyway.
 * Each new owner begins with the highest floor of the old ones: what they have forgotten, it never
 * knew, and must not take for something that never was.
 */
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RegistersTold } from "./messages.ts";
import type { Sweep } from "./sweep.ts";
import type { RegisterTask } from "./task.ts";
import type { VoteRows } from "./vote-rows.ts";

const READ_MS = 5_000;

export interface CarrierSetup {
  readonly sweep: Sweep;
  readonly rows: VoteRows;
  readonly layout: () => Layout;
  readonly ask: (now: Instant, task: RegisterTask) => void;
}

export class Carrier {
  readonly #setup: CarrierSetup;

  constructor(setup: CarrierSetup) {
    this.#setup = setup;
  }

  /**
   * To this node, who is to own the partition. `done` is called unless that comes to another stage
   * before, or there is no room for it here.
   */
  carry(now: Instant, partition: number, done: (now: Instant) => void): void {
    const { ask, layout, rows, sweep } = this.#setup;
    const owners = layout().owners(partition);
    sweep.begin(now, {
      partition,
      owners,
      isEnough: (told) => isEnough(owners, told),
      visit: (at, key, visited) => {
        const deadlineAt = at + READ_MS;
        ask(at, {
          partition,
          key,
          deadlineAt,
          operation: undefined,
          done: (then, { outcome }) => visited(then, outcome.kind === "kept"),
        });
      },
      finish: (at, floor) => {
        rows.raise(at, partition, floor, done);
        return true;
      },
    });
  }
}

/**
 * So many old owners have told all that every majority has one of them. Where registers are in use,
 * an owner that may have lost its votes does not count: it may have been the one that knew.
 */
export function isEnough(
  owners: readonly NodeId[],
  told: ReadonlyMap<NodeId, Pick<RegistersTold, "isUsed" | "isWhole">>,
): boolean {
  const tellers = [...told.values()];
  const isUsed = tellers.some((teller) => teller.isUsed);
  const counting = isUsed ? tellers.filter(({ isWhole }) => isWhole) : tellers;
  return counting.length >= owners.length - (owners.length >> 1);
}
