/**
 * The id of a cluster member, and the name of its node.
 *
 *     db-3      the first member with the name db-3
 *     db-3~2    the next one, after db-3 was removed from the cluster
 *
 * Operators and certificates use the name, which can be used again. Hints, votes and tombstone GC
 * refer to the id, which a cluster never uses twice. Both consist of ASCII characters that need no
 * escaping in URLs, file names, log lines or metric labels, so they look the same everywhere.
 */
import { assert } from "../../base/assert.ts";

export type NodeId = string & { readonly __brand: "NodeId" };

const NODE_ID_LENGTH_MAX = 64;
/** Leaves space for the separator and five digits. */
const NAME_LENGTH_MAX = 58;
const NODE_ID = /^[A-Za-z0-9._~-]+$/;
const NAME = /^[A-Za-z0-9._-]+$/;
const SEPARATOR = "~";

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
