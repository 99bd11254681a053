/** Reads a partition's rows directly from one node, page by page, as a backup does. */
import { setTimeout as sleep } from "node:timers/promises";
import type { RemoteClient } from "#src/client/remote/remote-client.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import type { NodeId } from "#src/core/model/ring/node-id.ts";
import type { BulkRowsResponse } from "#src/core/wire/bulk-codec.ts";

const SLICE_BYTES = 256 * 1024;
const TIMEOUT_MS = 5_000;
/** Attempts per page, since a node may be temporarily busy. */
const TRIES = 40;
const PAUSE_MS = 50;

export async function* partitionRows(
  client: RemoteClient,
  node: NodeId,
  partition: number,
): AsyncGenerator<BulkRowsResponse, void> {
  let position = EMPTY_BYTES;
  for (let tries = 0; tries < TRIES; tries++) {
    const { epoch } = client.layout();
    const question = { epoch, partition, bytesMax: SLICE_BYTES, position };
    const result = await client.copy(node, { kind: "rows-request", ...question }, TIMEOUT_MS);
    if (result.kind !== "rows-response") {
      await sleep(PAUSE_MS);
      continue;
    }
    yield result;
    if (result.next.length === 0) return;
    position = result.next.slice();
    tries = 0;
  }
  throw new Error(`${node} did not return the rows of partition ${partition}`);
}
