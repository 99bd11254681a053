/**
 * The handshake, which each side of a connection sends without waiting for the other side. Only an
 * authentication challenge (`auth-codec.ts`) can precede it.
 *
 *     │ 47 52 4d 4d │ protocolMin │ protocolMax │ role │ clusterId │ nodeId │ generation │
 *       "GRMM"        u16           u16           u8     name        name     varint
 *
 *                                   │ layoutEpoch │ layoutFingerprint │ address │ gcEpoch │
 *                                     varint        name                text      varint
 *
 *                                   │ formatVersion │ formatMax │ clockMs │ agreedMs │ …
 *                                     varint          varint      varint    varint
 *
 * Neither side sends anything else until it has read the other's handshake and `checkHandshake` has
 * accepted it, because a node that joined the wrong cluster would mix two data sets permanently. A
 * side that finds a problem sends a rejection and closes the connection.
 *
 * Each side lists the protocol versions that it supports, and both use the highest common one. The
 * handshake has the same format in all versions: new fields are only appended, and a reader ignores
 * trailing bytes.
 */
import { assert } from "../base/assert.ts";
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import { type NodeId, checkNodeId } from "../model/node-id.ts";
import { ADDRESS_BYTES_MAX } from "../protocol/layout-codec.ts";
import { FORMAT_INITIAL, FORMAT_MAX } from "./format-version.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";
import type { ConnectionRejection } from "./rejection.ts";
import {
  clockReading,
  nameOrEmpty,
  nodeNameOrEmpty,
  oneOf,
  struct,
  utf8Text,
  u16,
  varint,
} from "../codec/schema.ts";
import { type ClockReading, NO_READING } from "../base/clock-reading.ts";

/** The range of protocol versions that this code supports. */
export const PROTOCOL_MIN = 1;
export const PROTOCOL_MAX = 1;

/**
 * The index is the wire code. Append only. A probe is a node that connects only to learn the id and
 * address of the other side, and closes after the handshake.
 */
const ROLES = ["node", "client", "probe"] as const;
export type PeerRole = (typeof ROLES)[number];

export interface HandshakeMessage {
  readonly protocolMin: number;
  readonly protocolMax: number;
  readonly role: PeerRole;
  /** Empty for a client that accepts any cluster. */
  readonly clusterId: string;
  /** Empty for a client. */
  readonly nodeId: NodeId | "";
  /**
   * Increases with every boot of a node. It is 0 for a client, and for a node that has no cluster
   * yet.
   */
  readonly generation: number;
  /** The epoch and fingerprint of the sender's layout, or 0 and empty if it has none. */
  readonly layoutEpoch: number;
  readonly layoutFingerprint: string;
  /** The node's advertised address, or empty for a client. */
  readonly address: string;
  /**
   * The node's GC epoch (see docs/internals/tombstone-gc.md). A node rejects writes that are more
   * than one GC epoch behind its own.
   */
  readonly gcEpoch: number;
  /** The format version that the node uses (see `format-version.ts`). Unused for a client. */
  readonly formatVersion: number;
  /** The highest format version that the node supports. Unused for a client. */
  readonly formatMax: number;
  /** Lets a node check its wall clock before it exchanges any data. Unused for a client. */
  readonly clock: ClockReading;
}

/** Returns the handshake of a client that has no layout. */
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
    formatVersion: FORMAT_INITIAL,
    formatMax: FORMAT_MAX,
    clock: NO_READING,
  };
}

/** The meaning of a code never changes. */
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
  formatVersion: varint,
  formatMax: varint,
  clock: clockReading,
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
 * Decodes the frame body bytes[start, end). Returns undefined if it is malformed or lacks the magic
 * number.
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

/** Returns the highest version that both sides support, or undefined if there is none. */
export function commonProtocol(
  local: HandshakeMessage,
  remote: HandshakeMessage,
): number | undefined {
  const highest = Math.min(local.protocolMax, remote.protocolMax);
  return highest >= Math.max(local.protocolMin, remote.protocolMin) ? highest : undefined;
}

/**
 * Returns the reason to reject the connection, or undefined to accept it. Both sides compute the
 * same code.
 */
export function checkHandshake(
  local: HandshakeMessage,
  remote: HandshakeMessage,
): HandshakeRejection | undefined {
  const [localName, remoteName] = [displayName(local), displayName(remote)];
  if (!sameCluster(local, remote)) {
    const message =
      `${localName} is in cluster ${local.clusterId}, but ${remoteName} is in ` +
      `${remote.clusterId}`;
    return { code: "WRONG_CLUSTER", message };
  }
  if (commonProtocol(local, remote) === undefined) {
    const older = local.protocolMax < remote.protocolMax ? localName : remoteName;
    const message =
      `${localName} supports protocol ${formatProtocolRange(local)}, but ${remoteName} ` +
      `supports ${formatProtocolRange(remote)}; upgrade ${older}`;
    return { code: "WRONG_VERSION", message };
  }
  // A client's layout is only a routing hint. Between nodes it defines ownership and must match.
  if (local.role === "client" || remote.role === "client") return undefined;
  const unsupported =
    checkFormat(local.formatVersion, remoteName, remote.formatMax) ??
    checkFormat(remote.formatVersion, localName, local.formatMax);
  if (unsupported !== undefined) return unsupported;
  if (isSelf(local, remote)) {
    return { code: "SELF", message: `${local.nodeId} connected to itself at ${local.address}` };
  }
  if (local.nodeId === remote.nodeId) {
    const message =
      `two nodes have the id ${local.nodeId}: ` + `${formatBoot(local)} and ${formatBoot(remote)}`;
    return { code: "SAME_NODE", message };
  }
  const unbootstrapped = [local, remote].find(({ generation }) => generation === 0);
  if (unbootstrapped !== undefined) {
    const message = `${unbootstrapped.nodeId} is waiting to bootstrap or join its cluster`;
    return { code: "UNFOUNDED", message };
  }
  if (
    local.layoutEpoch === remote.layoutEpoch &&
    local.layoutFingerprint !== remote.layoutFingerprint
  ) {
    const layouts =
      `${local.layoutFingerprint} at ${localName}, ` +
      `${remote.layoutFingerprint} at ${remoteName}`;
    return {
      code: "LAYOUT_DIFFERS",
      message: `the layouts of epoch ${local.layoutEpoch} differ: ${layouts}`,
    };
  }
  return undefined;
}

/** Rejects the node `name` if it cannot read the format version that its cluster uses. */
export function checkFormat(
  formatVersion: number,
  name: string,
  formatMax: number,
): HandshakeRejection | undefined {
  if (formatVersion <= formatMax) return undefined;
  const message =
    `the cluster uses format version ${formatVersion}, but ${name} supports only up to ` +
    `${formatMax}; upgrade ${name} to the release of the other nodes`;
  return { code: "WRONG_VERSION", message };
}

/** Validates a single handshake. Returns an error message, or undefined if it is valid. */
export function handshakeProblem(handshake: HandshakeMessage): string | undefined {
  const { protocolMin, protocolMax, role, clusterId, nodeId, layoutFingerprint, address } =
    handshake;
  if (protocolMin < 1 || protocolMin > protocolMax || protocolMax > 0xffff) {
    return `invalid protocol range ${protocolMin} to ${protocolMax}`;
  }
  const mayBeEmpty = role === "client";
  if (!matches(NAME, clusterId, mayBeEmpty)) return `invalid cluster id ${quote(clusterId)}`;
  if (role === "client" && nodeId !== "") {
    return `a client must not have a node id, got ${quote(nodeId)}`;
  }
  if (!mayBeEmpty && checkNodeId(nodeId) !== undefined) return `invalid node id ${quote(nodeId)}`;
  if (!matches(NAME, layoutFingerprint, true)) {
    return `invalid layout fingerprint ${quote(layoutFingerprint)}`;
  }
  if (!matches(ADDRESS, address, mayBeEmpty)) return `invalid address ${quote(address)}`;
  return undefined;
}

/**
 * A seed or a stale name can lead a node to its own port. During startup, that port still reports
 * generation 0 while the node's outbound connections already report its real generation.
 */
function isSelf(local: HandshakeMessage, remote: HandshakeMessage): boolean {
  const generations = [local.generation, remote.generation];
  const isSameBoot = local.generation === remote.generation || generations.includes(0);
  return local.nodeId === remote.nodeId && local.address === remote.address && isSameBoot;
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

/** Truncates the text so that untrusted input cannot flood the logs. */
function quote(text: string): string {
  return JSON.stringify(text.slice(0, 80));
}
