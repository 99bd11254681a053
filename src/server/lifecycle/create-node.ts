/**
 * Assembles a node from its data directory, identity, engine and host, without connecting it.
 *
 * With a data directory, the identity is stored with the rows (`core/cluster/identity/boot.ts`),
 * and the generation counts the boots. An in-memory node gets a new identity on every boot: a
 * random actor, so that its dots are unique, and a generation from the wall clock, which lets peers
 * recognize the newer of two boots. If the clock is set back across a restart, peers reject an
 * in-memory node until the clock has caught up.
 */
import { formatReplication } from "../../core/model/ring/regions.ts";
import { formatNode } from "../config/member-settings.ts";
import { createHash, randomBytes, scryptSync } from "node:crypto";
import { Random } from "../../core/base/random.ts";
import { type SipKey, parseSipKey } from "../../core/base/hashes/siphash.ts";
import { LAN_MEMBERSHIP } from "../../core/cluster/membership/membership-config.ts";
import { DEFAULT_LAYOUT_CONFIG } from "../../core/cluster/rebalance/layout-config.ts";
import { EpochLease } from "../../core/model/causality/epoch-lease.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, processIndexOf } from "../../core/model/node-id.ts";
import type { CoreSettings } from "../../core/node/node-deps.ts";
import { DEFAULT_ANTI_ENTROPY_CONFIG } from "../../core/repair/anti-entropy/config.ts";
import { DEFAULT_TOMBSTONE_GC_CONFIG } from "../../core/repair/tombstone-gc/config.ts";
import type { EngineEvents } from "../../core/storage/engine.ts";
import { MemoryEngine } from "../../core/storage/memory-engine.ts";
import { OLDER_BOOT } from "../../core/wire/rejection.ts";
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import type { Tick } from "../../net/tcp/tick.ts";
import { type ResolvedSettings, initialLayout } from "../config/node-settings.ts";
import { NodeStorage, type StorageOwner } from "../disk/node-storage.ts";
import { randomActorId } from "../disk/random-actor.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { StorageOpeningEvent } from "../runtime/events.ts";
import { Host } from "../runtime/host.ts";
import { collectionBytesMaxOf, replyBytesMaxOf, rowBytesMaxOf } from "../runtime/memory-budget.ts";
import type { NodeLog } from "../runtime/node-log.ts";

export interface CreatedNode {
  readonly host: Host;
  /** The address at which other nodes and clients reach this node. */
  readonly advertise: Address;
  readonly storage: NodeStorage | undefined;
}

/** What a host shares with the rest of its process. */
interface HostEnv {
  readonly tick: Tick;
  readonly log: NodeLog;
  readonly onEvent?: ((event: NodeEvent) => void) | undefined;
}

/** Creates the host, reports how the storage was opened, and watches for a newer boot. */
export function createNode(
  settings: ResolvedSettings,
  env: HostEnv,
  port: number,
  storage: NodeStorage | undefined,
  layout?: Layout,
): CreatedNode {
  const { host, advertise } = createHost(settings, env, port, storage, layout);
  if (env.onEvent !== undefined) host.onEveryEvent(env.onEvent);
  if (storage === undefined) watchGeneration(host);
  else watchBoot(host, storage);
  return { host, advertise, storage };
}

/** Resolves to undefined for an in-memory node. See `NodeStorage.open` for `memberId`. */
export function openStorage(
  settings: ResolvedSettings,
  onEvent: ((event: StorageOpeningEvent) => void) | undefined,
  memberId?: NodeId,
): Promise<NodeStorage | undefined> {
  const { storage, clusterId, id } = settings;
  if (storage === undefined) return Promise.resolve(undefined);
  const processes = processIndexOf(id) === 0 ? settings.processes : 1;
  const owner: StorageOwner = {
    clusterId,
    nodeId: id,
    layout: describeLayout(settings),
    processes,
    memoryBytes: settings.maxMemory,
    onProgress: (progress) => onEvent?.({ kind: "storage-opening", ...progress }),
  };
  return NodeStorage.open(storage, owner, memberId);
}

/**
 * Describes the settings that determine key placement. The text is part of the disk format (see
 * `layout-file.ts`), so changing it invalidates existing data directories.
 */
export function describeLayout(settings: ResolvedSettings): string {
  if (settings.join.length > 0) return "as its cluster had it when it joined";
  const { members, partitions, placement: strategy, virtualNodes } = settings;
  const names = members.map((node) => formatNode({ ...node, address: "" }));
  const placement = strategy === "balanced" ? strategy : `${strategy} with ${virtualNodes} points`;
  const shape = `${formatReplication(settings)} replicas of ${partitions} partitions`;
  return `${shape}, placed ${placement}, on ${names.join(" ")}`;
}

/** Emits the event that reports the state in which this boot found the data directory. */
export function emitStorageOpened(host: Host, { reason, findings, identity }: NodeStorage): void {
  host.emit({ kind: "storage-opened", reason, findings, generation: identity.generation });
}

/**
 * Stops the node if peers know a newer boot of it. The data directory was then rolled back, and the
 * node could issue dots that it has issued before.
 */
function watchBoot(host: Host, storage: NodeStorage): void {
  emitStorageOpened(host, storage);
  const { removedRows } = storage;
  if (removedRows !== undefined) {
    const { member, path } = removedRows;
    if (path === undefined) host.emit({ kind: "removed-data-deleted", member });
    else host.emit({ kind: "removed-data-set-aside", member, path });
  }
  const stopListening = host.onEvent((event) => {
    const known = detectNewerBoot(event, host.id, storage.identity.generation);
    if (known === undefined) return;
    stopListening();
    storage.markSuperseded(known.generation, () => {
      host.failed(
        `${known.message}: the data directory was rolled back or is in use elsewhere, ` +
          "or the clock was ahead during an earlier boot. Restart the node to continue " +
          "with a new identity",
      );
    });
  });
}

/**
 * Without a data directory, the generation is the time of the start, so a wrong clock can put it
 * below that of an earlier boot. The node then raises it. A node that a later boot has replaced
 * must not, because its rows and votes are outdated.
 */
function watchGeneration(host: Host): void {
  const met = new Set<NodeId>([host.id]);
  let hasData = false;
  const stopListening = host.onEvent((event) => {
    if (event.kind === "partitions-refilled") hasData = true;
    if (event.kind === "peer-connected") met.add(event.peer);
    // No member knew of a higher generation, so any further one is that of a later boot. This is
    // certain only at the end of a connection, because a rejection can follow its handshake.
    const isLost = event.kind === "peer-lost" && hasData;
    if (isLost && host.layout().nodes.every(({ id }) => met.has(id))) stopListening();
    if (event.kind !== "connection-rejected") return;
    const known = detectNewerBoot(event, host.id, host.generation)?.generation ?? 0;
    const isEarlierBoot = (event.knownForMs ?? 0) > performance.now() - host.startedAt;
    if (known <= host.generation || (hasData && !isEarlierBoot)) return;
    stopListening();
    host.input((node, now) => node.raiseGeneration(now, known + 1));
  });
}

/** Returns the newer boot of this node that a peer's rejection or a gossip update reveals. */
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
  const message = `boot ${generation} of ${id} is older than boot ${known}, which peers have seen`;
  return { generation: known, message };
}

/** Returns the advertised address, with port 0 replaced by the port that was bound. */
export function resolveAdvertise(
  { advertise }: Pick<ResolvedSettings, "advertise">,
  port: number,
): Address {
  return advertise.port === 0 ? { ...advertise, port } : advertise;
}

/**
 * Creates a host without a transport. `layout` overrides the initial layout that follows from the
 * settings.
 */
export function createHost(
  settings: ResolvedSettings,
  { tick, log }: HostEnv,
  port: number,
  storage: NodeStorage | undefined,
  layout?: Layout,
): { readonly host: Host; readonly advertise: Address } {
  const { id, limits } = settings;
  const advertise = resolveAdvertise(settings, port);
  const members = settings.members.map((member) =>
    member.id === id ? { ...member, address: formatAddress(advertise) } : member,
  );
  // The stored layout replaces the configured members, which may have newer addresses.
  const moved = members.flatMap((member) => {
    const stored = storage?.persistedLayout?.node(member.id)?.address ?? member.address;
    return member.id === id || [stored, ""].includes(member.address) ? [] : [member.address];
  });
  const host = new Host({
    id,
    actor: storage?.identity.actor ?? randomActorId(),
    address: formatAddress(advertise),
    // The fake clock of a test can be at 0, which is not a valid generation.
    generation: storage?.identity.generation ?? Math.max(1, Date.now()),
    ...coreSettingsOf(settings),
    rebalance: DEFAULT_LAYOUT_CONFIG,
    layout: layout ?? initialLayout({ ...settings, members }),
    seeds: [...new Set([...settings.seeds, ...moved, ...(storage?.addresses ?? [])])],
    trustRestoredData: settings.trustRestoredData,
    epochs: storage?.epochs ?? EpochLease.forProcess(),
    secret: secretKey(settings),
    random: new Random(randomBytes(32).toString("hex")),
    engine: (events, job) => storage?.engine(events, job) ?? memoryEngine(events, settings),
    identityStore: storage,
    tick,
    log,
    drainMs: limits.drainMs,
    maxMemory: settings.maxMemory,
    replyBytesMax: replyBytesMaxOf(settings.maxMemory),
  });
  return { host, advertise };
}

export function coreSettingsOf({ config, maxMemory }: ResolvedSettings): CoreSettings {
  return {
    config,
    collections: { bytesMax: collectionBytesMaxOf(maxMemory) },
    membership: { ...LAN_MEMBERSHIP, gossipIntervalMs: config.gossipIntervalMs },
    antiEntropy: { ...DEFAULT_ANTI_ENTROPY_CONFIG, intervalMs: config.antiEntropyIntervalMs },
    tombstoneGc: {
      ...DEFAULT_TOMBSTONE_GC_CONFIG,
      intervalMs: config.gcIntervalMs,
      gcEpochMs: config.gcEpochMs,
    },
  };
}

function memoryEngine(events: EngineEvents, { maxMemory }: ResolvedSettings): MemoryEngine {
  const random = randomBytes(8);
  const secret = { high: random.readInt32BE(0), low: random.readInt32BE(4) };
  return new MemoryEngine(events, secret, rowBytesMaxOf(maxMemory));
}

/**
 * Derives the key that authenticates contexts, which is the same on all nodes. The secret is
 * stretched to slow down guessing. Without a secret, the key derives from the cluster id: it then
 * detects accidental corruption, but the cluster id is enough to forge a context.
 */
function secretKey({ secret, clusterId }: ResolvedSettings): SipKey {
  const bytes =
    secret === undefined
      ? createHash("sha256").update(`gramme open cluster ${clusterId}`).digest().subarray(0, 16)
      : scryptSync(secret, `gramme cluster ${clusterId}`, 16);
  return parseSipKey(new Uint8Array(bytes));
}
