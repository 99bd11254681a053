/**
 * The layouts that the nodes of a run have gone by. Two of one epoch that differ would be the end
 * of everything, so that is looked at here and not left to a checker.
 */
import { assert } from "../../core/base/assert.ts";
import type { ChangeReport } from "../../core/cluster/rebalance/cluster-layout.ts";
import type { Holders } from "../../core/model/ring/change.ts";
import { beginChange, turnBack, withPause } from "../../core/model/ring/change-steps.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { clusterLayout, type SimulationSettings } from "./settings.ts";

export class Layouts {
  readonly first: Layout;
  /** By epoch. */
  readonly #fingerprints: Map<number, string> = new Map();
  #latest: Layout;

  constructor(first: Layout) {
    this.first = first;
    this.#latest = first;
    this.add(first);
  }

  /** The latest that anybody goes by. */
  get latest(): Layout {
    return this.#latest;
  }

  add(layout: Layout): void {
    const fingerprint = layout.fingerprint();
    const known = this.#fingerprints.get(layout.epoch) ?? fingerprint;
    assert(known === fingerprint, "two layouts of epoch {}", layout.epoch);
    this.#fingerprints.set(layout.epoch, fingerprint);
    if (layout.epoch > this.#latest.epoch) this.#latest = layout;
  }

  holders(key: Key): Holders {
    return this.#latest.holders(this.#latest.partitioner.of(key));
  }
}

type Plan = (layout: Layout) => Layout | undefined;

/** The cluster shall have these members; not while it is on its way to others. */
export function changeTo(settings: SimulationSettings, members: readonly NodeId[]): Plan {
  return (layout) => {
    if (layout.change !== undefined) return undefined;
    return beginChange(layout, clusterLayout(settings, members, layout));
  };
}

/** The change under way shall go back to where it came from. */
export function backFrom(layout: Layout): Layout | undefined {
  return layout.change === undefined ? undefined : turnBack(layout);
}

/** The change under way shall stay as it is, or go on. */
export function pauseTo(isPaused: boolean): Plan {
  return (layout) => {
    const { change } = layout;
    if (change === undefined || change.isPaused === isPaused) return undefined;
    return withPause(layout, isPaused);
  };
}

/** Why a change does not go on, by what the nodes say. */
export function waitsOf(
  hosts: readonly { readonly id: NodeId; readonly layoutReport: ChangeReport | undefined }[],
): string {
  const reports = hosts.map(({ id, layoutReport }) => {
    const { epoch, waits = [], fills = [] } = layoutReport ?? { epoch: 0 };
    const words = waits.map(({ node, reason, partitions }) => `${node} ${reason} ${partitions}`);
    for (const { partition, waitsFor } of fills) words.push(`${partition} from ${waitsFor}`);
    return `${id} at ${epoch}: ${words.join(", ") || "-"}`;
  });
  return reports.join("; ");
}
