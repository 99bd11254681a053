/** Reads all rows of a partition from one node, despite restarts and layout changes. */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { BlockRow } from "../../core/stream/block.ts";
import type { PartitionBlocks } from "./partition-blocks.ts";
import { failureOf, type ReadFailure, sendToReplica } from "./read-replica.ts";
import type { RetryingCalls } from "./retrying-calls.ts";

export interface RowStreamPlan {
  readonly blocks: PartitionBlocks;
  readonly partition: number;
  /** Limits the rows to those of one bucket. */
  readonly bucket?: string | undefined;
  /** Reads the hints that the node stores for the partition. */
  readonly isHinted?: boolean;
  /** The node gets more credit once this resolves. Rows are repeated if the node restarts. */
  readonly onRows: (rows: readonly BlockRow[]) => void | Promise<void>;
}

/** Returns undefined if the partition was read completely. */
export async function streamReplica(
  calls: RetryingCalls,
  owner: NodeId,
  { blocks, partition, bucket, isHinted, onRows }: RowStreamPlan,
): Promise<ReadFailure | undefined> {
  const ended = new AbortController();
  let failure: ReadFailure | undefined;
  const stream = blocks.read(async (message) => {
    const request = { kind: "rows-request", partition, bucket, isHinted, message } as const;
    const response = await sendToReplica(
      calls,
      owner,
      (epoch) => ({ ...request, epoch }),
      ended.signal,
    );
    if (response.kind === "blocks-response") return response.messages;
    failure = failureOf(owner, response);
    return [{ kind: "stream-rejected", id: message.id }];
  });
  try {
    let next = await stream.next();
    for (; next.done !== true; next = await stream.next()) await onRows(next.value);
    if (next.value) return undefined;
    return failure ?? { problem: `${owner} rejected the request: damaged`, isUnresponsive: false };
  } finally {
    // Credits that are being retried are no longer needed.
    ended.abort();
    await stream.return(false);
  }
}
