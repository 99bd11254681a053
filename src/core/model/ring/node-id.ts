/**
 * The id of a cluster member.
 *
 * A node keeps its id permanently, while its address may change. Ids use only ASCII characters that
 * need no escaping in URLs, file names, log lines or metric labels, so they look the same
 * everywhere.
 */
import { assert } from "../../base/assert.ts";

export type NodeId = string & { readonly __brand: "NodeId" };

const NODE_ID_LENGTH_MAX = 64;
const NODE_ID = /^[A-Za-z0-9._-]{1,64}$/;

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
  if (text.length === 0) return `a node id needs 1 to ${NODE_ID_LENGTH_MAX} characters, got 0`;
  if (text.length > NODE_ID_LENGTH_MAX) {
    return `a node id has at most ${NODE_ID_LENGTH_MAX} characters, got ${text.length}`;
  }
  if (NODE_ID.test(text)) return undefined;
  return `a node id may contain only A-Z a-z 0-9 . _ -, got ${JSON.stringify(text)}`;
}
