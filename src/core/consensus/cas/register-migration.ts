/**
 * Copies the registers of a moving partition to its new owners.
 *
 *     old owners adopt the new epoch ──keys from at least half──▶ each register is read once
 *
 * In the joint epoch, in which old and new owners vote together, a read leaves its result on a
 * majority of both sets. The old owners can then be dropped. Concurrent changes reach both sets
 * anyway. Each new owner starts with the highest floor of the old owners. It never saw the
 * registers that they removed, and must not treat those as if they had never existed.
 *
 * A partition's floor is the highest ballot of a removed tombstone.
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
   * Migrates a partition that this node is about to own. `done` is not called if the partition
   * changes stage first or the local disk is full.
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
 * Whether the old owners that listed all their keys intersect every majority. If registers are in
 * use, an owner that may have lost state does not count, because it may have forgotten a key.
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
