/**
 * Checks that all replicas of every key store the same bytes. It reads each partition directly from
 * the nodes, as a backup does.
 */
import type { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { Key } from "#src/core/model/ring/key.ts";
import type { NodeId } from "#src/core/model/ring/node-id.ts";
import { partitionRows } from "../test/support/partition-rows.ts";

export interface RowComparison {
  readonly keys: number;
  /** Keys that are missing, unreadable or different on some replica. */
  readonly differing: number;
}

export async function compareRows(client: RemoteClient): Promise<RowComparison> {
  const layout = client.layout();
  let keys = 0;
  let differing = 0;
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    const owners = layout.nodes.filter(({ id }) => layout.isOwner(id, partition));
    const copies = await Promise.all(owners.map(({ id }) => copyOf(client, id, partition)));
    const all = new Set(copies.flatMap((copy) => [...copy.keys()]));
    keys += all.size;
    for (const key of all) {
      const first = copies[0]!.get(key);
      if (first === undefined || copies.some((copy) => copy.get(key) !== first)) differing++;
    }
  }
  return { keys, differing };
}

/** Returns a node's records as comparable strings. A damaged row maps to `undefined`. */
async function copyOf(
  client: RemoteClient,
  node: NodeId,
  partition: number,
): Promise<ReadonlyMap<Key, string | undefined>> {
  const found = new Map<Key, string | undefined>();
  for (const { key, record } of await partitionRows(client, node, partition)) {
    found.set(key, record.length === 0 ? undefined : Buffer.from(record).toString("latin1"));
  }
  return found;
}
