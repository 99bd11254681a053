/** Reads all rows of a partition from one node, despite restarts and layout changes. */
import type { NodeId } from "../../core/model/node-id.ts";
import type { BlockRow } from "../../core/stream/block.ts";
import type { PartitionBlocks } from "./partition-blocks.ts";
import { type ReadFailure, sendToReplica } from "./read-replica.ts";
import type { RowBackend } from "./row-backend.ts";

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
  backend: RowBackend,
  owner: NodeId,
  { blocks, partition, bucket, isHinted, onRows }: RowStreamPlan,
): Promise<ReadFailure | undefined> {
  const ended = new AbortController();
  const { signal } = ended;
  let failure: ReadFailure | undefined;
  const stream = blocks.read(async (message) => {
    const request = { kind: "rows-request", partition, bucket, isHinted, message } as const;
    const requestAt = (epoch: number) => ({ ...request, epoch });
    const response = await sendToReplica(backend, owner, requestAt, "blocks-response", { signal });
    if (!("problem" in response)) return response.messages;
    failure = response;
    return [{ kind: "stream-rejected", id: message.id }];
  });
  try {
    let next = await stream.next();
    for (; next.done !== true; next = await stream.next()) await onRows(next.value);
    if (next.value) return undefined;
    return failure ?? { problem: `${owner} rejected the request: damaged`, isOutdated: false };
  } finally {
    // Credits that are being retried are no longer needed.
    ended.abort();
    await stream.return(false);
  }
}
