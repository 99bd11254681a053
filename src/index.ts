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
export { open } from "./open.ts";
export type {
  ClusterOptions,
  DataDirOptions,
  MemoryOptions,
  NodeOptions,
  OpenOptions,
} from "./open.ts";
export { openOverlay } from "./open.ts";
export type { OverlayOptions } from "./open.ts";
export type { OverlaySettings } from "./overlay/overlay-settings.ts";
export type { RespSettings } from "./gateway/redis/resp-settings.ts";
export type { OverlayStore } from "./overlay/overlay-store.ts";
export type { OverlayStatus } from "./overlay/overlay-host.ts";
export type { OverlayEvent } from "./overlay/overlay-host.ts";
export type { OverlayConfig } from "./core/kademlia/overlay-config.ts";
export type { GatewaySettings as HttpSettings } from "./gateway/backend/gateway-settings.ts";
export type { NodeSettings } from "./server/config/node-settings.ts";
export type { MemberSettings } from "./server/config/member-settings.ts";
export type { TlsSettings } from "./server/config/tls-settings.ts";
export type { ServerLimits } from "./server/config/server-limits.ts";
export type { NodeEvent, TransportEvent } from "./server/runtime/events.ts";
export type { CoreEvent } from "./core/node/events.ts";
export type {
  AntiEntropySettings,
  GossipSettings,
  HintSettings,
  RequestSettings,
  TombstoneSettings,
  BackgroundSettings,
} from "./server/config/replication-settings.ts";
export type { Buckets } from "./client/api/buckets.ts";
export * from "./client/index.ts";
