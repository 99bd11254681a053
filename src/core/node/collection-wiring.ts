/** Connects large collections to the rows, the coordinator and tombstone GC of a node. */
import type { Instant } from "../base/instant.ts";
import { callOf } from "../commands/command.ts";
import { CHECK_MARKER } from "../commands/keys.ts";
import { type Key, kindOf } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import { clientRequest } from "../protocol/requests.ts";
import { Collections } from "../replica/collections/collections.ts";
import type { CollectionsConfig } from "../replica/collections/config.ts";
import type { Coordinator } from "../routing/coordinator.ts";
import { isMarkedRow, recordBytesOf } from "../storage/row.ts";
import { DAMAGED, type RowRead } from "../storage/engine.ts";
import type { PendingRows } from "../commit-log/pending-rows.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import type { NodeDeps } from "./node-deps.ts";
import { type BackgroundDeps, expiryCutoffMs } from "./background-wiring.ts";

export interface CollectionsDeps extends BackgroundDeps {
  readonly coordinator: () => Coordinator;
  readonly pending: PendingRows;
  readonly hasLostKeys: (partition: number) => boolean;
  readonly onPeerEpoch: (now: Instant, peer: NodeId, epoch: number) => void;
}

export function createCollections(
  deps: NodeDeps,
  config: CollectionsConfig,
  node: CollectionsDeps,
): Collections {
  const { rows, effects } = deps;
  const { replica, mergeCopy, wallMs, confirmedWallMs, canExpireWithout } = node.keepers;
  const env = {
    ...node,
    self: deps.id,
    config,
    job: node.scheduler.job("scans"),
    isConnected: node.isUp,
    canExpireWithout,
    wallMs,
    expiryCutoffMs: () => Math.floor(expiryCutoffMs(confirmedWallMs())),
  };
  return new Collections(
    {
      ...env,
      store: {
        record: (partition, key) => replica().recordBytes(partition, key),
        range: (partition, from, to, limit) =>
          rows.range(partition, from, to, false, limit).map(({ key, row }) => {
            if (row !== DAMAGED) return { key, record: recordBytesOf(row) };
            replica().reportDamage(partition, key);
            return { key, record: row };
          }),
        keyspaces: (partition) => rows.keyspaces(partition).keys(),
        hasLostKeys: node.hasLostKeys,
        merge: (partition, key, record) => mergeCopy(partition, key, record) === "merged",
      },
      send: (to, payload) => effects.send(to, { kind: "collection", payload }),
      normalize: (now, key, asOfMs, r, done) => {
        const { catalogue } = node.layout();
        const { isLinearizable } = catalogue.rulesOf(key);
        const reading = isLinearizable ? {} : { r, pr: r };
        const request = clientRequest({
          operation: "mutate",
          key,
          body: callOf(CHECK_MARKER, undefined),
          wallMs: asOfMs,
          ...reading,
        });
        node.coordinator().requestInternal(now, request, { context: undefined, onOutcome: done });
      },
    },
    deps.random.fork("collections"),
  );
}

/** Passes on a write if it may concern a large collection. This runs for every write. */
export function onCollectionRow(
  collections: Collections,
  now: Instant,
  { partition, key }: { readonly partition: number; readonly key: Key },
  before: RowRead,
  row: Uint8Array | undefined,
  delta: CausalRecord | undefined,
): void {
  if (collections.isTracked(key)) {
    const recordBefore = typeof before === "object" ? recordBytesOf(before) : before;
    collections.onRow(now, partition, key, recordBefore, row && recordBytesOf(row), delta);
  } else if (isMarked(before) || isMarked(row) || before === DAMAGED) {
    // The repair of a damaged header may restore a version without the marker.
    collections.checkMarker(now, partition, key);
  }
}

/** Whether the row is a chunk, or a header with a marker. */
export function isCollectionRow(key: Key, row: Uint8Array): boolean {
  return kindOf(key) === "chunk" || isMarkedRow(row);
}

function isMarked(row: RowRead): boolean {
  return typeof row === "object" && isMarkedRow(row);
}
