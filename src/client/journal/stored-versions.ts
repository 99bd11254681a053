/** Reads the versions of rows from their replicas, for the filter of a change feed. */
import type { StoredVersions } from "../../core/feed/change-filter.ts";
import { majorityVersion } from "../../core/feed/feed-writes.ts";
import type { CausalRecord } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { VERSION_KEYS_MAX } from "../../core/wire/bulk-codec.ts";
import type { RowBackend } from "../scan/row-backend.ts";

const TIMEOUT_MS = 1_000;

/** Returns the keys for which a majority of the replicas has responded. */
export async function readVersions(
  backend: RowBackend,
  keys: readonly Key[],
): Promise<StoredVersions> {
  const layout = backend.layout();
  const byNode = new Map<NodeId, Key[]>();
  const responses = new Map(keys.map((key) => [key, [] as Uint8Array[]]));
  for (const key of keys) {
    for (const node of layout.owners(layout.partitioner.of(key))) {
      if (!byNode.get(node)?.push(key)) byNode.set(node, [key]);
    }
  }
  const ask = async ([node, all]: [NodeId, Key[]]): Promise<void> => {
    for (let at = 0; at < all.length; at += VERSION_KEYS_MAX) {
      const some = all.slice(at, at + VERSION_KEYS_MAX);
      const response = await backend.copy(
        node,
        { kind: "versions-request", keys: some },
        TIMEOUT_MS,
      );
      if (response.kind !== "rows-response") return;
      for (const { key, record } of response.records) responses.get(key)?.push(record);
    }
  };
  await Promise.all([...byNode].map(ask));
  const versions = new Map<Key, CausalRecord>();
  for (const [key, records] of responses) {
    const version = majorityVersion(layout, records);
    if (version !== undefined) versions.set(key, version);
  }
  return versions;
}
