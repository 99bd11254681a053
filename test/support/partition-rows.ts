/** Reads a partition's rows directly from one node, as a backup does. */
import assert from "node:assert/strict";
import { PartitionBlocks } from "#src/client/scan/partition-blocks.ts";
import { streamReplica } from "#src/client/scan/stream-replica.ts";
import type { RowBackend } from "#src/client/scan/row-backend.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { NO_CURSOR } from "#src/core/storage/page-reader.ts";
import { type BlockRow, decodeBlock, encodeBlock } from "#src/core/stream/block.ts";
import type { StreamOpen } from "#src/core/stream/messages.ts";
import type { BulkBlocksResponse } from "#src/core/wire/bulk-codec.ts";
import { eventually } from "./eventually.ts";

let lastId = 0;

/** Returns the rows of each block. The record of a damaged row is empty. */
export function partitionBlocks(
  client: RowBackend,
  node: NodeId,
  partition: number,
  bucket?: string,
): Promise<(readonly BlockRow[])[]> {
  const read = async (): Promise<(readonly BlockRow[])[]> => {
    const found: (readonly BlockRow[])[] = [];
    const next = await streamReplica(client, node, {
      blocks: new PartitionBlocks(),
      partition,
      section: { from: NO_CURSOR, bytesMax: Infinity },
      bucket,
      onRows: (rows) => void found.push(rows),
    });
    assert.equal(next, NO_CURSOR);
    return found;
  };
  // A node may still be refilling.
  return eventually(`${node} returns the rows of partition ${partition}`, read, 2_000);
}

export async function partitionRows(
  ...args: Parameters<typeof partitionBlocks>
): Promise<BlockRow[]> {
  return (await partitionBlocks(...args)).flat();
}

/** Returns the message with which a `rows-request` starts a new stream. */
export function streamOpen(cursor = ""): StreamOpen {
  const subject = { subjectKind: "backup", subject: EMPTY_BYTES } as const;
  return { kind: "stream-open", id: ++lastId, cursor, credit: 1, blockBytes: 1_000, ...subject };
}

/** Changes the rows in the blocks of a response. */
export function withRows(
  response: BulkBlocksResponse,
  change: (row: BlockRow) => BlockRow | readonly BlockRow[],
): BulkBlocksResponse {
  const messages = response.messages.map((message) => {
    if (message.kind !== "stream-block") return message;
    const block = decodeBlock(message.block)!;
    return { ...message, block: encodeBlock({ ...block, rows: block.rows.flatMap(change) }) };
  });
  return { ...response, messages };
}
