/** Stores the hints that a node, which may be this one, delivers to the local replica. */
import type { Instant } from "../../base/instant.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { AddressedRecord } from "../../stream/block.ts";
import type { PushJob } from "../../stream/push.ts";
import type { PushSink } from "../../stream/pushes.ts";

export interface HintSinkDeps {
  readonly self: NodeId;
  readonly job: PushJob;
  layout(): Layout;
  /** Exchanges layouts with a peer whose epoch is different. */
  reconcileLayouts(now: Instant, peer: NodeId): void;
  /** See `Replica.receiveBlock`. */
  receiveBlock(
    rows: readonly AddressedRecord[],
    done: (now: Instant, isStored: (row: AddressedRecord) => boolean) => void,
  ): void;
}

/** The sender has chosen the recipients of its hints in the layout with this epoch. */
export function hintSink(
  now: Instant,
  deps: HintSinkDeps,
  from: NodeId,
  epoch: number,
): PushSink | undefined {
  if (epoch !== deps.layout().epoch && from !== deps.self) deps.reconcileLayouts(now, from);
  // Rule H10: this node cannot tell whether it is a replica until it has the sender's layout.
  if (epoch > deps.layout().epoch) return undefined;
  return {
    job: deps.job,
    store: (_now, block, done) => {
      const layout = deps.layout();
      const rows = block.map((row) => ({ ...row, partition: layout.partitioner.of(row.key) }));
      // Rule H10: a partition that has changed since that epoch may need further recipients.
      const isOwn = ({ partition }: AddressedRecord): boolean =>
        layout.epochOf(partition) <= epoch && layout.isHolder(deps.self, partition);
      deps.receiveBlock(rows.filter(isOwn), (at, isStored) => {
        const skipped = rows.flatMap((row, index) => (isOwn(row) && isStored(row) ? [] : index));
        done(at, true, skipped);
      });
    },
  };
}
