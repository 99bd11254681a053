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
import type { ListRegistersResponse } from "./messages.ts";
import type { RegisterSweep } from "./register-sweep.ts";
import type { RegisterTask } from "./task.ts";
import type { AcceptorStore } from "./acceptor-store.ts";

const READ_TIMEOUT_MS = 5_000;

export interface RegisterMigrationDeps {
  readonly sweep: RegisterSweep;
  readonly rows: AcceptorStore;
  readonly layout: () => Layout;
  readonly submit: (now: Instant, task: RegisterTask) => void;
}

export class RegisterMigration {
  readonly #deps: RegisterMigrationDeps;

  constructor(deps: RegisterMigrationDeps) {
    this.#deps = deps;
  }

  /**
   * To this node, who is to own the partition. `done` is called unless that comes to another stage
   * before, or there is no room for it here.
   */
  migrate(now: Instant, partition: number, done: (now: Instant) => void): void {
    const { submit, layout, rows, sweep } = this.#deps;
    const owners = layout().owners(partition);
    sweep.start(now, {
      partition,
      owners,
      hasEnoughResponses: (responses) => hasEnoughResponses(owners, responses),
      visit: (at, key, visited) => {
        const deadlineAt = at + READ_TIMEOUT_MS;
        submit(at, {
          partition,
          key,
          deadlineAt,
          operation: undefined,
          done: (completedAt, { outcome }) => visited(completedAt, outcome.kind === "kept"),
        });
      },
      finish: (at, floor) => {
        rows.raiseFloor(at, partition, floor, done);
        return true;
      },
    });
  }
}

/**
 * So many old owners have told all that every majority has one of them. Where registers are in use,
 * an owner that may have lost its votes does not count: it may have been the one that knew.
 */
export function hasEnoughResponses(
  owners: readonly NodeId[],
  responses: ReadonlyMap<NodeId, Pick<ListRegistersResponse, "isUsed" | "isIntact">>,
): boolean {
  const values = [...responses.values()];
  const isUsed = values.some((response) => response.isUsed);
  const eligible = isUsed ? values.filter(({ isIntact }) => isIntact) : values;
  return eligible.length >= owners.length - (owners.length >> 1);
}
