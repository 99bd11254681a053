/**
 * Only the partitions whose home is one node: for clients that ask every node for its part and add
 * up, as those of a Redis Cluster do. What changes its home between two of those is their loss.
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { KeyUnion } from "./key-union.ts";
import type { KeyLister, KeyRange } from "./partition-keys.ts";
import type { RowDoor } from "./row-door.ts";

/**
 * Whether the asked node is the home of a partition with these owners, of whom some may be away.
 */
export type HomeRule = (owners: readonly NodeId[]) => boolean;

export class HomeLister implements KeyLister {
  readonly #door: RowDoor;
  readonly #isHome: HomeRule;
  readonly #lister: KeyLister;

  constructor(door: RowDoor, isHome: HomeRule, lister: KeyLister) {
    this.#door = door;
    this.#isHome = isHome;
    this.#lister = lister;
  }

  async of(range: KeyRange): Promise<KeyUnion> {
    const isHome = this.#isHome(this.#door.layout().owners(range.partition));
    return isHome ? this.#lister.of(range) : new KeyUnion(range.from);
  }
}
