/** Reads a section of a partition from one node, despite restarts and layout changes. */
import type { NodeId } from "../../core/model/node-id.ts";
import type { BlockRow } from "../../core/stream/block.ts";
import type { PartitionBlocks, Section } from "./partition-blocks.ts";
import { type ReadFailure, sendToReplica } from "./read-replica.ts";
import type { RowBackend } from "./row-backend.ts";

export interface RowStreamPlan {
  readonly blocks: PartitionBlocks;
  readonly partition: number;
  readonly section: Section;
  /** Limits the rows to those of one bucket. */
  readonly bucket?: string | undefined;
  /** Reads the hints that the node stores for the partition. */
  readonly isHinted?: boolean;
  readonly onRows: (rows: readonly BlockRow[]) => void;
}

/** Returns the bound of the remaining keys, as `PartitionBlocks.read` does, or else the failure. */
export async function streamReplica(
  backend: RowBackend,
  owner: NodeId,
  { blocks, partition, section, bucket, isHinted, onRows }: RowStreamPlan,
): Promise<string | ReadFailure> {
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
  }, section);
  try {
    let next = await stream.next();
    for (; next.done !== true; next = await stream.next()) onRows(next.value);
    if (next.value !== undefined) return next.value;
    return failure ?? { problem: `${owner} rejected the request: damaged`, isOutdated: false };
  } finally {
    // Credits that are being retried are no longer needed.
    ended.abort();
    await stream.return(undefined);
  }
}
