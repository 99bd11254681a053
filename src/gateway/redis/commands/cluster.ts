/**
 * The Redis Cluster commands. The `CLUSTER` subcommands work only on the cluster listener. They let
 * a cluster-aware client find the preferred coordinator of each key and send commands directly to
 * it, which saves a forwarding hop.
 */
import { DEFAULT_BUCKET } from "../../../core/model/buckets/catalogue.ts";
import { redisKey } from "../session/redis-key.ts";
import { sha256 } from "../../../core/base/hashes/sha256.ts";
import type { NodeId } from "../../../core/model/node-id.ts";
import { SLOT_COUNT, slotOf } from "../../../core/model/ring/slot.ts";
import { formatAddress } from "../../../net/tcp/address.ts";
import { NO_KEYS } from "../session/command-spec.ts";
import type { GatewayCommand, CommandRunner } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { OK, type RespReply, VerbatimReply } from "../../../core/commands/reply.ts";
import type { RedisSession } from "../session/session.ts";
import type { SlotMap, SlotOwner } from "../session/slot-map.ts";

const ID_BYTES = 20;
const NO_CLUSTER = "ERR This instance has cluster support disabled";

export const CLUSTER_COMMANDS: readonly GatewayCommand[] = [
  cluster(
    "slots",
    2,
    "Returns the slot ranges and their replicas, preferred coordinator first.",
    slots,
  ),
  cluster("shards", 2, "Returns the slot ranges in the format that newer clients use.", shards),
  cluster("nodes", 2, "Returns the nodes and the slots that each one coordinates, as text.", nodes),
  cluster("info", 2, "Reports whether all slots are served.", info),
  cluster("myid", 2, "Returns the Redis Cluster ID of this node.", ({ server }) =>
    idOf(server.nodeId),
  ),
  cluster("keyslot", 3, "Returns the hash slot of a key.", (_session, args) =>
    slotOf(redisKey(DEFAULT_BUCKET, args[2]!)),
  ),
  ...["readonly", "readwrite", "asking"].map((name): GatewayCommand => ({
    name,
    arity: 1,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Has no effect, because every node reads and writes every key.",
    run: () => OK,
  })),
];

function cluster(name: string, arity: number, summary: string, run: CommandRunner): GatewayCommand {
  return {
    name: `cluster|${name}`,
    arity,
    flags: [],
    keys: NO_KEYS,
    summary,
    run: (session, args) => {
      mapOf(session);
      return run(session, args);
    },
  };
}

function mapOf({ server }: RedisSession): SlotMap {
  if (server.slots === undefined) throw new CommandFailure(NO_CLUSTER);
  return server.slots;
}

async function slots(session: RedisSession): Promise<RespReply> {
  const ranges = await mapOf(session).ranges();
  // If a node first appears as a replica, some clients treat it as only a replica and omit it from
  // scans and flushes. A node is therefore not listed until its first range as a primary.
  const unlistedPrimaries = new Set(ranges.map(({ owners }) => owners[0]!.id));
  return ranges.map(({ from, to, owners }): RespReply => {
    unlistedPrimaries.delete(owners[0]!.id);
    const named = owners.filter(({ id }) => !unlistedPrimaries.has(id));
    return [from, to, ...named.map(({ id, host, port }): RespReply => [host, port, idOf(id), []])];
  });
}

async function shards(session: RedisSession): Promise<RespReply> {
  const ranges = await mapOf(session).ranges();
  return ranges.map(({ from, to, owners }): RespReply => {
    const members = owners.map((owner, index): RespReply => shardNode(owner, index === 0));
    return new Map<RespReply, RespReply>([
      ["slots", [from, to]],
      ["nodes", members],
    ]);
  });
}

function shardNode({ id, host, port }: SlotOwner, isPrimary: boolean): RespReply {
  return new Map<RespReply, RespReply>([
    ["id", idOf(id)],
    ["port", port],
    ["ip", host],
    ["endpoint", host],
    ["role", isPrimary ? "master" : "replica"],
    ["replication-offset", 0],
    ["health", "online"],
  ]);
}

async function nodes(session: RedisSession): Promise<RespReply> {
  const map = mapOf(session);
  const ranges = await map.ranges();
  const lines = (await map.members()).map((member) => {
    const own = ranges.filter(({ owners }) => owners[0]!.id === member.id);
    const isSelf = member.id === session.server.nodeId;
    const flags = isSelf ? "myself,master" : "master";
    // The second port is the cluster bus port. Gramme has no bus, so the client port is repeated.
    const args = [idOf(member.id), `${formatAddress(member)}@${member.port}`, flags, "-", 0, 0];
    const served = own.map(({ from, to }) => (from === to ? from : `${from}-${to}`));
    return [...args, 1, "connected", ...served].join(" ");
  });
  return new VerbatimReply(`${lines.join("\n")}\n`);
}

async function info(session: RedisSession, _args: CommandArgs): Promise<RespReply> {
  const map = mapOf(session);
  const ranges = await map.ranges();
  const served = ranges.reduce((sum, { from, to }) => sum + to - from + 1, 0);
  const members = await map.members();
  const fields = {
    cluster_enabled: 1,
    cluster_state: served === SLOT_COUNT ? "ok" : "fail",
    cluster_slots_assigned: served,
    cluster_slots_ok: served,
    cluster_slots_pfail: 0,
    cluster_slots_fail: SLOT_COUNT - served,
    cluster_known_nodes: members.length,
    cluster_size: new Set(ranges.map(({ owners }) => owners[0]!.id)).size,
  };
  return new VerbatimReply(
    Object.entries(fields)
      .map(([name, value]) => `${name}:${value}\r\n`)
      .join(""),
  );
}

/** Derives a node ID of 40 hex digits, the length that Redis Cluster clients expect. */
function idOf(node: NodeId): string {
  return Buffer.from(sha256(node).subarray(0, ID_BYTES)).toString("hex");
}
