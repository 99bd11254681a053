/**
 * The id of a cluster member, and the name of its node.
 *
 *     db-3      the first member with the name db-3
 *     db-3~2    the next one, after db-3 was removed from the cluster
 *     db-3~p1   process 1 of db-3, or db-3~2~p1 of the next one; process 0 has the id of its node
 *
 * Operators and certificates use the name, which can be used again. Hints, votes and tombstone GC
 * refer to the id, which a cluster never uses twice. Both consist of ASCII characters that need no
 * escaping in URLs, file names, log lines or metric labels, so they look the same everywhere.
 */
import { assert } from "../base/assert.ts";

export type NodeId = string & { readonly __brand: "NodeId" };

const NODE_ID_LENGTH_MAX = 64;
/** Leaves space for the separator and five digits. */
const NAME_LENGTH_MAX = 58;
const NODE_ID = /^[A-Za-z0-9._~-]+$/;
const NAME = /^[A-Za-z0-9._-]+$/;
const SEPARATOR = "~";
const PROCESS_SUFFIX = /~p([1-9][0-9]?)$/;

/**
 * Converts a trusted string, and fails an assertion if it is invalid. Validate untrusted input with
 * `checkNodeId` first.
 */
export function nodeId(text: string): NodeId {
  const problem = checkNodeId(text);
  assert(problem === undefined, problem ?? "");
  return text as NodeId;
}

/** Returns an error message if the id is invalid, and otherwise undefined. */
export function checkNodeId(text: string): string | undefined {
  return check(text, NODE_ID, NODE_ID_LENGTH_MAX);
}

/** Returns an error message if a node cannot have this name, and otherwise undefined. */
export function checkNodeName(text: string): string | undefined {
  return check(text, NAME, NAME_LENGTH_MAX);
}

export function nodeName(id: string): string {
  const end = id.indexOf(SEPARATOR);
  return end < 0 ? id : id.slice(0, end);
}

/** Returns the id of the node to which a member belongs. It is also the id of its process 0. */
export function nodeOf(id: string): NodeId {
  return id.replace(PROCESS_SUFFIX, "") as NodeId;
}

export function processIndexOf(id: string): number {
  return Number(PROCESS_SUFFIX.exec(id)?.[1] ?? 0);
}

export function memberIdOf(node: string, index: number): NodeId {
  return (index === 0 ? node : `${node}${SEPARATOR}p${index}`) as NodeId;
}

/** Whether `peer` is process 0 of another node than that of `self`. */
export function isOtherNode(peer: string, self: string): boolean {
  return processIndexOf(peer) === 0 && peer !== nodeOf(self);
}

/** Like `nodeName`, but keeps the suffix. A process knows this name before it has joined. */
export function memberName(id: string): string {
  return memberIdOf(nodeName(id), processIndexOf(id));
}

/** Returns the id for a new member with this name. */
export function unusedNodeId(name: string, removed: readonly NodeId[]): NodeId {
  const used: ReadonlySet<string> = new Set(removed);
  let id = name;
  for (let number = 2; used.has(id); number++) id = `${name}${SEPARATOR}${number}`;
  return id as NodeId;
}

function check(text: string, pattern: RegExp, lengthMax: number): string | undefined {
  if (text.length === 0) return `a node id needs 1 to ${lengthMax} characters, got 0`;
  if (text.length > lengthMax) {
    return `a node id has at most ${lengthMax} characters, got ${text.length}`;
  }
  if (pattern.test(text)) return undefined;
  return `a node id may contain only A-Z a-z 0-9 . _ -, got ${JSON.stringify(text)}`;
}

const NAMES_MAX = 5;

/** Lists the first few nodes by name, as in "n0, n1 and n2". */
export function formatNames(ids: readonly string[]): string {
  const all = [...new Set(ids.map(nodeName))];
  const names = all.slice(0, NAMES_MAX);
  const last = all.length > NAMES_MAX ? `${all.length - NAMES_MAX} more` : (names.pop() ?? "");
  return names.length === 0 ? last : `${names.join(", ")} and ${last}`;
}
