/**
 * The greeting: the first frame of each side of a connection, sent without waiting for the other's.
 *
 *     │ 47 52 4d 4d │ protocolMin │ protocolMax │ role │ clusterId │ nodeId │ generation │
 *       "GRMM"        u16           u16           u8     name        name     varint
 *
 *                                   │ layoutEpoch │ layoutFingerprint │ address │ era    │ …
 *                                     varint        name                text      varint
 *
 * Nothing else is sent before the other's greeting was read and `checkGreeting` found nothing
 * against it: a node that joins the wrong cluster would mix two data sets for ever. Whoever does
 * find something says so with a refusal, then closes.
 *
 * Each side names the versions it speaks, and both use the highest that both do. The greeting
 * itself is the same in all versions: fields are only added at its end, and a reader ignores what
 * follows those it knows.
 */
import { assert } from "../base/assert.ts";
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { ADDRESS_BYTES_MAX } from "../protocol/layout-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";
import type { ConnectionRejection } from "./rejection.ts";
import { nameOrEmpty, nodeNameOrEmpty, oneOf, struct, utf8Text, u16, varint } from "./schema.ts";

/** The versions that this code speaks. */
export const PROTOCOL_MIN = 1;
export const PROTOCOL_MAX = 1;

/**
 * Order is the wire's: append only. A scout is a node that only asks who is there: when both have
 * greeted, both know the other's address, and the connection has done its work.
 */
const ROLES = ["node", "client", "probe"] as const;
export type PeerRole = (typeof ROLES)[number];

export interface HandshakeMessage {
  readonly protocolMin: number;
  readonly protocolMax: number;
  readonly role: PeerRole;
  /** Empty for a client that takes any cluster. */
  readonly clusterId: string;
  /** Empty for a client. */
  readonly nodeId: NodeId | "";
  /** Grows with every boot of a node; 0 for a client, and for a node that has no cluster yet. */
  readonly generation: number;
  /** Of the layout that the sender has; 0 and empty when it has none. */
  readonly layoutEpoch: number;
  readonly layoutFingerprint: string;
  /** Where a node can be reached; empty for a client. */
  readonly address: string;
  /** In which a node is (`purge/eras.ts`): of those before the last it listens to nothing. */
  readonly gcEpoch: number;
}

/** Of who knows no layout. */
export function clientHandshake(clusterId: string): HandshakeMessage {
  return {
    protocolMin: PROTOCOL_MIN,
    protocolMax: PROTOCOL_MAX,
    role: "client",
    clusterId,
    nodeId: "",
    generation: 0,
    layoutEpoch: 0,
    layoutFingerprint: "",
    address: "",
    gcEpoch: 0,
  };
}

/** A code means the same for ever. */
export type HandshakeRejectionCode =
  | "WRONG_CLUSTER"
  | "WRONG_VERSION"
  | "SAME_NODE"
  | "SELF"
  | "UNFOUNDED"
  | "LAYOUT_DIFFERS";

export interface HandshakeRejection extends ConnectionRejection {
  readonly code: HandshakeRejectionCode;
}

/** "GRMM" */
const MAGIC = 0x4752_4d4d;
const NAME = /^[A-Za-z0-9._-]{1,64}$/;
const ADDRESS = /^[\x21-\x7e]{1,255}$/;

const FIELDS = struct<HandshakeMessage>({
  protocolMin: u16,
  protocolMax: u16,
  role: oneOf(ROLES),
  clusterId: nameOrEmpty,
  nodeId: nodeNameOrEmpty,
  generation: varint,
  layoutEpoch: varint,
  layoutFingerprint: nameOrEmpty,
  address: utf8Text(ADDRESS_BYTES_MAX),
  gcEpoch: varint,
});

export function encodeHandshake(writer: ByteWriter, handshake: HandshakeMessage): void {
  const problem = handshakeProblem(handshake);
  assert(problem === undefined, problem ?? "");
  const frame = beginFrame(writer, FRAME_KIND.handshake);
  writer.u32(MAGIC);
  FIELDS.write(writer, handshake);
  endFrame(writer, frame);
}

/**
 * The greeting in the body bytes[start, end) of a frame; undefined when it is malformed, or nothing
 * of ours.
 */
export function decodeHandshake(
  bytes: Uint8Array,
  start: number,
  end: number,
): HandshakeMessage | undefined {
  const reader = new ByteReader(bytes, start, end);
  if (reader.u32() !== MAGIC) return undefined;
  const handshake = FIELDS.read(reader);
  return !reader.failed && handshakeProblem(handshake) === undefined ? handshake : undefined;
}

/** The highest version that both speak, or undefined. */
export function commonProtocol(
  local: HandshakeMessage,
  remote: HandshakeMessage,
): number | undefined {
  const highest = Math.min(local.protocolMax, remote.protocolMax);
  return highest >= Math.max(local.protocolMin, remote.protocolMin) ? highest : undefined;
}

/**
 * Why these two must not talk, with both values, or undefined when they may. Both sides come to the
 * same answer.
 */
export function checkHandshake(
  local: HandshakeMessage,
  remote: HandshakeMessage,
): HandshakeRejection | undefined {
  const [localName, remoteName] = [displayName(local), displayName(remote)];
  if (!sameCluster(local, remote)) {
    const message =
      `${localName} is of cluster ${local.clusterId}, ` + `${remoteName} of ${remote.clusterId}`;
    return { code: "WRONG_CLUSTER", message };
  }
  if (commonProtocol(local, remote) === undefined) {
    const message =
      `${localName} speaks protocol ${formatProtocolRange(local)}, ` +
      `${remoteName} speaks ${formatProtocolRange(remote)}`;
    return { code: "WRONG_VERSION", message };
  }
  // A client's layout is a hint for its routing; between nodes it says who owns what.
  if (local.role === "client" || remote.role === "client") return undefined;
  if (isSelf(local, remote)) {
    return { code: "SELF", message: `${local.nodeId} has found itself, at ${local.address}` };
  }
  if (local.nodeId === remote.nodeId) {
    const message =
      `two nodes call themselves ${local.nodeId}: ` +
      `${formatBoot(local)} and ${formatBoot(remote)}`;
    return { code: "SAME_NODE", message };
  }
  const unbootstrapped = [local, remote].find(({ generation }) => generation === 0);
  if (unbootstrapped !== undefined) {
    const message = `${unbootstrapped.nodeId} waits until its cluster is founded, or takes it in`;
    return { code: "UNFOUNDED", message };
  }
  if (
    local.layoutEpoch === remote.layoutEpoch &&
    local.layoutFingerprint !== remote.layoutFingerprint
  ) {
    const layouts =
      `${local.layoutFingerprint} at ${localName}, ` +
      `${remote.layoutFingerprint} at ${remoteName}`;
    return { code: "LAYOUT_DIFFERS", message: `layout epoch ${local.layoutEpoch} is ${layouts}` };
  }
  return undefined;
}

/** What is wrong with a greeting on its own, or undefined when nothing is. */
export function handshakeProblem(handshake: HandshakeMessage): string | undefined {
  const { protocolMin, protocolMax, role, clusterId, nodeId, layoutFingerprint, address } =
    handshake;
  if (protocolMin < 1 || protocolMin > protocolMax || protocolMax > 0xffff) {
    return `a protocol range of ${protocolMin} to ${protocolMax}`;
  }
  const mayBeEmpty = role === "client";
  if (!matches(NAME, clusterId, mayBeEmpty)) return `bad cluster id ${quote(clusterId)}`;
  if (role === "client" && nodeId !== "") return `a client with a node id, ${quote(nodeId)}`;
  if (!mayBeEmpty && !NAME.test(nodeId)) return `bad node id ${quote(nodeId)}`;
  if (!matches(NAME, layoutFingerprint, true)) return `bad fingerprint ${quote(layoutFingerprint)}`;
  if (!matches(ADDRESS, address, mayBeEmpty)) return `bad address ${quote(address)}`;
  return undefined;
}

/** A scout does not know whom it will meet; a node dialled by its id is never itself. */
function isSelf(local: HandshakeMessage, remote: HandshakeMessage): boolean {
  if (local.role !== "probe" && remote.role !== "probe") return false;
  return (
    local.nodeId === remote.nodeId &&
    local.generation === remote.generation &&
    local.address === remote.address
  );
}

function sameCluster(local: HandshakeMessage, remote: HandshakeMessage): boolean {
  return local.clusterId === remote.clusterId || local.clusterId === "" || remote.clusterId === "";
}

function displayName(handshake: HandshakeMessage): string {
  return handshake.role === "client" ? "the client" : handshake.nodeId;
}

function formatProtocolRange(handshake: HandshakeMessage): string {
  return `${handshake.protocolMin} to ${handshake.protocolMax}`;
}

function formatBoot(handshake: HandshakeMessage): string {
  return `generation ${handshake.generation} at ${handshake.address}`;
}

function matches(pattern: RegExp, text: string, mayBeEmpty: boolean): boolean {
  return (mayBeEmpty && text === "") || pattern.test(text);
}

/** Cut short: a stranger's text must not fill our logs. */
function quote(text: string): string {
  return JSON.stringify(text.slice(0, 80));
}
