/**
 * The rules for the body of a request. They are checked on admission, because a caller in the
 * node's process bypasses the codec.
 */
import { type CommandCall, NAMED_PARTS_MAX } from "../commands/command.ts";
import { ATOMIC_ITEMS_MAX, type AtomicBatch } from "./atomic-batch.ts";
import { isValidRangeQuery, RANGE_ROWS_MAX } from "./range.ts";
import { inputSizeOf } from "./request-size.ts";
import { type ClientRequest, operationOf } from "./requests.ts";
import { isUndecodable } from "./undecodable-body.ts";
import { commandOf } from "../commands/table.ts";

const LIMITS =
  `a request may name at most ${NAMED_PARTS_MAX} members, and an atomic batch may have ` +
  `${ATOMIC_ITEMS_MAX} items and as many checks`;
const TOO_LARGE = `${LIMITS}; split it`;
const UNDECODABLE =
  `the request cannot be decoded; its numbers must be in range, ${LIMITS}; split or correct it, ` +
  "and check that the client and the node run compatible versions";

/** Returns an error message if the body is invalid. A command checks its own input. */
export function checkBody(request: ClientRequest): string | undefined {
  if (isUndecodable(request)) return UNDECODABLE;
  const { operation, body } = request;
  if (operation === "query" || operation === "mutate") {
    return inputSizeOf(body).parts > NAMED_PARTS_MAX ? TOO_LARGE : checkEffect(operation, body);
  }
  if (operation === "batch") return checkBatch(body);
  if (operation !== "range" || isValidRangeQuery(body)) return undefined;
  return `a range needs a limit from 1 to ${RANGE_ROWS_MAX}, and bounds no longer than a key`;
}

/** Grants and retries depend on the operation, so it must be the one of the command. */
function checkEffect(operation: "query" | "mutate", call: CommandCall): string | undefined {
  if (operationOf(call) === operation) return undefined;
  return `the command ${call.command.name} needs the operation ${operationOf(call)}`;
}

function checkBatch({ checks, items, preview, turn, claim }: AtomicBatch): string | undefined {
  if (Math.max(checks.length, (claim ?? items).length) > ATOMIC_ITEMS_MAX) return TOO_LARGE;
  if (claim !== undefined && (items.length > 0 || turn === undefined || preview !== undefined)) {
    return "a claim needs a turn, and has no items or preview";
  }
  let parts = 0;
  for (const item of items) {
    if (!Number.isSafeInteger(item.ttlMs) || item.ttlMs < 0) {
      return `ttlMs must be a positive integer, got ${item.ttlMs}`;
    }
    if (item.operation !== "mutate") continue;
    const { name, isCostly } = commandOf(item.body);
    if (isCostly) return `an atomic batch cannot have the command ${name}; send it on its own`;
    parts += inputSizeOf(item.body).parts;
    const problem = parts > NAMED_PARTS_MAX ? TOO_LARGE : checkEffect("mutate", item.body);
    if (problem !== undefined) return problem;
  }
  if (preview === undefined) return undefined;
  const { query } = preview;
  return inputSizeOf(query).parts > NAMED_PARTS_MAX ? TOO_LARGE : checkEffect("query", query);
}
