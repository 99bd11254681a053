/**
 * The `gramme` entry point. Gramme is a leaderless, replicated key-value store that you can embed
 * in a process or use as a remote cluster.
 *
 * `open` returns a `Store`, which has the same API in both cases. This module also exports
 * everything in `gramme/client`. See docs/reference/api.md.
 *
 * @example
 * ```ts
 * import { open } from "gramme";
 *
 * await using db = await open({ memory: true });
 * await db.put("greeting", "hello");
 * ```
 */
// The first import of this module fixes its exports, so it must precede a test's fake timers.
import { scheduler } from "node:timers/promises";
import type { Store } from "./client/api/store.ts";
import { connect } from "./client/connect.ts";
import { GrammeError } from "./client/request/gramme-error.ts";
import type { OpenOptions } from "./embedded/open.ts";
import type { KademliaOptions, KademliaStore } from "./kademlia/kademlia-store.ts";

export type {
  ClusterOptions,
  DataDirOptions,
  FatalErrorOptions,
  MemoryOptions,
  NodeOptions,
  OpenOptions,
} from "./embedded/open.ts";
export type { KademliaOptions, KademliaStore, KeyLookup } from "./kademlia/kademlia-store.ts";
export type { OverlaySettings } from "./server/config/overlay-settings.ts";
export type { RespSettings } from "./gateway/redis/resp-settings.ts";
export type { HttpSettings } from "./gateway/backend/gateway-settings.ts";
export type { NodeSettings } from "./server/config/node-settings.ts";
export type { MemberSettings } from "./server/config/member-settings.ts";
export type { TlsSettings } from "./server/config/tls-settings.ts";
export type {
  EngineChange,
  EngineDatabase,
  EngineEntry,
  EngineKeyRange,
  StorageEngine,
} from "./server/disk/engines/storage-engine.ts";
export type { ServerLimits } from "./server/config/server-limits.ts";
export type { NodeEvent, TransportEvent } from "./server/runtime/events.ts";
export type { CoreEvent } from "./core/node/events.ts";
export type {
  AntiEntropySettings,
  GossipSettings,
  ReplacementSettings,
  HintSettings,
  RequestSettings,
  TombstoneSettings,
  BackgroundSettings,
} from "./server/config/replication-settings.ts";
export type { Buckets } from "./client/api/buckets.ts";
export * from "./client/index.ts";

/**
 * Opens a store. It can be a standalone node, a cluster member or a client, and has the same API in
 * every case. Close it with `close()` or `await using`.
 *
 * @throws {@link GrammeError} with code `INVALID_ARGUMENT` for an invalid setting, or `OPEN_FAILED`
 * if it cannot listen, connect or use its data directory.
 *
 * @example
 * ```ts
 * await open({ memory: true }); // one node, without sockets or files
 * await open({ dataDir: "data" }); // one node that stores its data on disk
 * await open({ node: { id: "n1", listen: "127.0.0.1:7411", peers } }); // a cluster member
 * await open({ cluster: ["db1:7411", "db2:7411"] }); // a client of a remote cluster
 * ```
 */
export async function open(options: OpenOptions): Promise<Store> {
  const targets = [options?.memory, options?.dataDir, options?.node, options?.cluster];
  if (targets.filter((target) => target !== undefined).length !== 1) {
    const remedy = "Pass { memory: true }, { dataDir: … }, { node: { … } } or { cluster: [ … ] }";
    throw new GrammeError(
      "INVALID_ARGUMENT",
      "open needs exactly one of memory, dataDir, node and cluster",
      { remedy },
    );
  }
  if (options.cluster !== undefined) {
    const { cluster, ...remote } = options;
    return connect(cluster, remote);
  }
  // Loading all modules in one turn of the event loop would block the application for too long.
  let hasRealTimers = false;
  setImmediate(() => (hasRealTimers = true));
  await scheduler.yield();
  await import("./core/node/node.ts");
  await scheduler.yield();
  // No test framework replaces `scheduler.yield`. On fake timers, the node would never respond.
  if (!hasRealTimers) {
    const remedy = "Import gramme before the test enables them";
    throw new GrammeError("OPEN_FAILED", "gramme was imported under fake timers", { remedy });
  }
  const { openEmbedded } = await import("./embedded/open.ts");
  return openEmbedded(options);
}

/**
 * Connects to a cluster whose nodes have the setting `kademlia`. Unlike `connect`, it fetches no
 * layout, and finds the nodes of each key by an iterative lookup. One reachable seed is enough.
 *
 * @throws {@link GrammeError} with the same codes as `connect`.
 *
 * @example
 * ```ts
 * await using db = await connectKademlia(["127.0.0.1:7400"]);
 * await db.put("greeting", "hello");
 * ```
 */
export async function connectKademlia(
  seeds: readonly string[],
  options: KademliaOptions = {},
): Promise<KademliaStore> {
  const { KademliaStore: Kademlia } = await import("./kademlia/kademlia-store.ts");
  return Kademlia.connect(seeds, options);
}
