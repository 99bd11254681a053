/**
 * Detects that a node has handed over all of its data before its removal, so that it can delete its
 * rows if it joins again. The removal alone does not prove this: a layout change does not wait for
 * a leaving member that is frozen or unreachable, or for owners that are down.
 */
import { MOVED } from "../../core/model/ring/changes/layout-change.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { Host } from "../runtime/host.ts";
import type { SubsystemQueries } from "../runtime/node-queries.ts";

/** Calls `onHandedOver` if the node adopts its own removal, and other members have all its data. */
export function watchHandover(
  host: Pick<Host, "id" | "onEvent"> & {
    readonly subsystems: {
      readonly layouts: Pick<SubsystemQueries["layouts"], "isStaleDataHandedOver">;
    };
  },
  onHandedOver: () => void,
): void {
  let previous: Layout | undefined;
  host.onEvent((event) => {
    if (event.kind !== "members-updated") return;
    const change = previous?.change;
    previous = event.layout;
    if (change === undefined || !event.layout.removed.includes(host.id)) return;
    // The commit log moves with its partition, unless its majority was declared lost.
    const hasMoved = change.lost.length === 0 && change.stages.every((stage) => stage === MOVED);
    if (
      hasMoved &&
      change.leaving.includes(host.id) &&
      host.subsystems.layouts.isStaleDataHandedOver
    ) {
      onHandedOver();
    }
  });
}
