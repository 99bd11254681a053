/**
 * The preferred coordinator of each partition, as far as size limits are concerned: its first owner
 * that is up. Nodes may briefly disagree. Then two of them evict from a partition, or neither does.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { SizeLimitDeps } from "./deps.ts";

const REFRESH_MS = 100;

export class Coordinators {
  readonly #deps: SizeLimitDeps;
  #own: readonly number[] = [];
  #refreshAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(deps: SizeLimitDeps) {
    this.#deps = deps;
  }

  of(partition: number): NodeId | undefined {
    const { self, isUp, layout } = this.#deps;
    for (const owner of layout().owners(partition)) if (owner === self || isUp(owner)) return owner;
    return undefined;
  }

  /** Returns the partitions that this node coordinates. */
  own(now: Instant): readonly number[] {
    if (now < this.#refreshAt) return this.#own;
    const { self, layout } = this.#deps;
    const own: number[] = [];
    for (let partition = 0; partition < layout().partitionCount; partition++) {
      if (this.of(partition) === self) own.push(partition);
    }
    this.#refreshAt = now + REFRESH_MS;
    return (this.#own = own);
  }

  onLayout(): void {
    this.#refreshAt = Number.NEGATIVE_INFINITY;
  }
}
