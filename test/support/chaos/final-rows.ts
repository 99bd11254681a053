/** Decodes the final rows that a client process copied from all nodes, and compares replicas. */
import { createHash } from "node:crypto";
import { ByteReader } from "#src/core/base/bytes.ts";
import { type SipKey, parseSipKey } from "#src/core/base/hashes/siphash.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { readLayout } from "#src/core/protocol/layout-codec.ts";
import { bytesOf } from "./history-line.ts";
import type { LoadResponse } from "./load-main.ts";

/** Returns the encoded record per node and key, or null if the node cannot read it. */
export function rowsIn({
  rows,
}: LoadResponse): ReadonlyMap<NodeId, ReadonlyMap<Key, Uint8Array | null>> {
  const ofNodes = new Map<NodeId, Map<Key, Uint8Array | null>>();
  for (const { node, rows: copied } of rows!) {
    const records = new Map<Key, Uint8Array | null>();
    for (const { key, record } of copied) {
      records.set(key, record === null ? null : bytesOf(record));
    }
    ofNodes.set(node, records);
  }
  return ofNodes;
}

export function layoutIn({ layout }: LoadResponse): Layout {
  return readLayout(new ByteReader(bytesOf(layout!)))!;
}

/** Returns the keys whose replicas differ or are unreadable. */
export function differingKeys(response: LoadResponse, keys: readonly Key[]): readonly Key[] {
  const layout = layoutIn(response);
  const records = new Map<NodeId, ReadonlyMap<Key, string | null>>();
  for (const { node, rows } of response.rows!) {
    records.set(node, new Map(rows.map(({ key, record }) => [key, record])));
  }
  return keys.filter((key) => {
    const copies = layout.ownersOf(key).map((owner) => records.get(owner)?.get(key));
    return copies.some((copy) => copy !== copies[0] || copy === null);
  });
}

/** Returns the key that seals contexts in a cluster without a configured secret. */
export function openSecret(): SipKey {
  const digest = createHash("sha256").update("gramme open cluster gramme").digest();
  return parseSipKey(new Uint8Array(digest.subarray(0, 16)));
}
