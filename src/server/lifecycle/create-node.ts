/**
 * A node before it is connected: its directory, its identity, its host and its engine, put together
 * once.
 *
 * With a data directory a node is who its rows belong to (`core/identity/boot.ts`). On the memory
 * engine it remembers nothing, so every boot is a new identity: a random actor whose dots nobody
 * has seen before (law 6), and a generation from the wall clock, by which its peers know the
 * younger of two boots. With a clock set back over a restart they refuse it, by name, until the
 * clock has caught up; an identity that is stored counts its boots instead.
 */
import { createHash, randomBytes, scryptSync } from "node:crypto";
import { Random } from "../../core/base/random.ts";
import { type SipKey, parseSipKey } from "../../core/base/siphash.ts";
import { LAN_MEMBERSHIP } from "../../core/cluster/membership/membership-config.ts";
import { DEFAULT_LAYOUT_CONFIG } from "../../core/cluster/rebalance/layout-config.ts";
import { DEFAULT_REGISTER_GC_CONFIG } from "../../core/consensus/cas/register-gc.ts";
import { EpochLease } from "../../core/model/causality/epoch-lease.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { DEFAULT_ANTI_ENTROPY_CONFIG } from "../../core/replication/anti-entropy/config.ts";
import { DEFAULT_TOMBSTONE_GC_CONFIG } from "../../core/replication/tombstone-gc/config.ts";
import { MemoryEngine } from "../../core/storage/memory-engine.ts";
import { OLDER_BOOT } from "../../core/wire/rejection.ts";
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import type { Tick } from "../../net/tcp/tick.ts";
import { type ResolvedSettings, initialLayout } from "../config/node-settings.ts";
import { NodeStorage } from "../disk/node-storage.ts";
import { randomActorId } from "../disk/random-actor.ts";
import type { NodeEvent } from "../runtime/events.ts";
import { Host } from "../runtime/host.ts";

export interface CreatedNode {
  readonly host: Host;
  /** Where others find it. */
  readonly advertise: Address;
  readonly storage: NodeStorage | undefined;
}

/** Says from the first moment on how the boot came to be, and ends it when it is outlived. */
export function createNode(
  settings: ResolvedSettings,
  tick: Tick,
  port: number,
  storage: NodeStorage | undefined,
  onEvent: ((event: NodeEvent) => void) | undefined,
  layout?: Layout,
): CreatedNode {
  const { host, advertise } = createHost(settings, tick, port, storage, layout);
  if (onEvent !== undefined) host.onEvent(onEvent);
  if (storage !== undefined) watchBoot(host, storage);
  return { host, advertise, storage };
}

/** The data directory of the settings, if they name one. */
export function openStorage(settings: ResolvedSettings): Promise<NodeStorage | undefined> {
  const { storage, clusterId, id } = settings;
  if (storage === undefined) return Promise.resolve(undefined);
  return NodeStorage.open(storage, { clusterId, nodeId: id, layout: describeLayout(settings) });
}

/** All that the place of a key follows from: see `disk/layout-file.ts`. */
export function describeLayout(settings: ResolvedSettings): string {
  if (settings.join.length > 0) return "as its cluster had it when it joined";
  const { members, replicas, partitions, placement: strategy, virtualNodes } = settings;
  const names = members.map(({ id, weight, zone }) => {
    return `${id}${zone === "" ? "" : `@${zone}`}${weight === 1 ? "" : `*${weight}`}`;
  });
  const placement = strategy === "balanced" ? strategy : `${strategy} with ${virtualNodes} points`;
  const shape = `${replicas} replicas of ${partitions} partitions`;
  return `${shape}, placed ${placement}, on ${names.join(" ")}`;
}

/** Says how this boot came to be. */
export function emitStorageOpened(host: Host, { reason, findings, identity }: NodeStorage): void {
  host.emit({ kind: "storage-opened", reason, findings, generation: identity.generation });
}

/**
 * Ends the boot when peers know a younger one: then the directory was set back under the node, and
 * what it would hand out may have been handed out before.
 */
function watchBoot(host: Host, storage: NodeStorage): void {
  emitStorageOpened(host, storage);
  const stopListening = host.onEvent((event) => {
    const known = detectNewerBoot(event, host.id, storage.identity.generation);
    if (known === undefined) return;
    stopListening();
    storage.markSuperseded(known.generation, () => {
      host.failed(
        `${known.message}: the data directory was set back or is in use elsewhere, or a ` +
          "clock was ahead in an earlier life. " +
          "Started again, the node goes on under a new identity",
      );
    });
  });
}

/** The boot of this node that somebody has met who knows more: a peer, or the gossip. */
function detectNewerBoot(
  event: NodeEvent,
  id: NodeId,
  generation: number,
): { readonly generation: number | undefined; readonly message: string } | undefined {
  if (event.kind === "connection-rejected") {
    const isOlderBootRejection = event.by === "them" && event.code === OLDER_BOOT;
    return isOlderBootRejection
      ? { generation: event.knownGeneration, message: event.message }
      : undefined;
  }
  const isOwn =
    event.kind === "clone-detected" && event.member === id && event.generation > generation;
  if (!isOwn) return undefined;
  const known = event.generation;
  const message = `boot ${generation} of ${id} is older than ${known}, which members know`;
  return { generation: known, message };
}

/** How others reach it, once it is known at which port it listens. */
export function resolveAdvertise(
  { advertise }: Pick<ResolvedSettings, "advertise">,
  port: number,
): Address {
  return advertise.port === 0 ? { ...advertise, port } : advertise;
}

/**
 * The host of a node, without a transport yet: alone, it is a cluster of one. `layout`: to begin
 * with, when the settings do not say it.
 */
export function createHost(
  settings: ResolvedSettings,
  tick: Tick,
  port: number,
  storage: NodeStorage | undefined,
  layout?: Layout,
): { readonly host: Host; readonly advertise: Address } {
  const { id, config, limits } = settings;
  const advertise = resolveAdvertise(settings, port);
  const members = settings.members.map((member) =>
    member.id === id ? { ...member, address: formatAddress(advertise) } : member,
  );
  const host = new Host({
    id,
    actor: storage?.identity.actor ?? randomActorId(),
    address: formatAddress(advertise),
    generation: storage?.identity.generation ?? Date.now(),
    config,
    membership: LAN_MEMBERSHIP,
    antiEntropy: { ...DEFAULT_ANTI_ENTROPY_CONFIG, settleMs: 2 * config.requestTimeoutMs },
    rebalance: DEFAULT_LAYOUT_CONFIG,
    tombstoneGc: {
      ...DEFAULT_TOMBSTONE_GC_CONFIG,
      intervalMs: config.gcIntervalMs,
      gcEpochMs: config.gcEpochMs,
    },
    registerGc: { ...DEFAULT_REGISTER_GC_CONFIG, graceMs: config.requestTimeoutMsMax },
    layout: layout ?? initialLayout({ ...settings, members }),
    seeds: [...new Set([...settings.seeds, ...(storage?.addresses ?? [])])],
    trustRestoredData: storage?.settings.trustRestoredData === true,
    epochs: storage?.epochs ?? EpochLease.forProcess(),
    secret: secretKey(settings),
    random: new Random(randomBytes(32).toString("hex")),
    engine: (events, share) => storage?.engine(events, share) ?? new MemoryEngine(events),
    identityStore: storage,
    tick,
    drainMs: limits.drainMs,
  });
  return { host, advertise };
}

/**
 * The key that seals contexts, the same on all nodes. A secret is stretched, since people choose
 * short ones. Without one the key follows from the cluster id: it then detects accidents, and
 * forgery by nobody who knows that name.
 */
function secretKey({ secret, clusterId }: ResolvedSettings): SipKey {
  const bytes =
    secret === undefined
      ? createHash("sha256").update(`gramme open cluster ${clusterId}`).digest().subarray(0, 16)
      : scryptSync(secret, `gramme cluster ${clusterId}`, 16);
  return parseSipKey(new Uint8Array(bytes));
}
