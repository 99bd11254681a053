/** Describes the steps of a run and their requests in plain words. */
import {
  type AtomicBatch,
  decodeConflict,
  decodePreviewResult,
  type AtomicItem,
} from "../core/protocol/atomic-batch.ts";
import { fromBinary, utf8Decode } from "../core/base/utf8.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import type { CallOutcome } from "../core/retry/call-outcome.ts";
import type { Exchange } from "./simulated-backend.ts";
import { valuesOf } from "../core/model/crdt/part.ts";
import type { CommandCall, Operands, CommandSignature } from "../core/commands/command.ts";
import type { FoundParts, KeySummary } from "../core/commands/fields.ts";
import {
  SUMMARY_SIGNATURE,
  REPLACE_SIGNATURE,
  CLEAR_SIGNATURE,
  SET_TTL_SIGNATURE,
  READ_PARTS_SIGNATURE,
  READ_RANGE_SIGNATURE,
  READ_RANK_SIGNATURE,
  POP_SIGNATURE,
  REMOVE_RANGE_SIGNATURE,
  ADD_SIGNATURE,
  TRIM_STREAM_SIGNATURE,
  GET_SIGNATURE,
  GETDEL_SIGNATURE,
  HSET_SIGNATURE,
  HGET_SIGNATURE,
  HDEL_SIGNATURE,
  SADD_SIGNATURE,
  SREM_SIGNATURE,
  SISMEMBER_SIGNATURE,
  ZADD_SIGNATURE,
  ZREM_SIGNATURE,
  ZSCORE_SIGNATURE,
  LPUSH_SIGNATURE,
  RPUSH_SIGNATURE,
  LINDEX_SIGNATURE,
  LTRIM_SIGNATURE,
  XADD_SIGNATURE,
} from "../core/commands/signatures.ts";

/** One numbered entry of a history. The entry of an operation is completed when it ends. */
export interface HistoryItem {
  readonly title: string;
  readonly node?: string;
  readonly exchanges?: readonly Exchange[];
  result?: string | undefined;
}

const LINES_MAX = 8;
const VALUE_CHARS_MAX = 120;

/** Describes the commands with which the client writes. */
const WRITES = new Map([
  writeText(REPLACE_SIGNATURE, ({ value }, key) => `writes ${key}: ${formatValue(value)}`),
  writeText(CLEAR_SIGNATURE, (_, key) => `deletes ${key}`),
  writeText(GETDEL_SIGNATURE, (_, key) => `deletes ${key}`),
  writeText(SET_TTL_SIGNATURE, (_, key) => `sets the expiry of ${key}`),
  writeText(ADD_SIGNATURE, ({ dataType, name, amount, ttlMs }, key) => {
    const expiry = ttlMs === undefined ? "" : ` and sets the expiry of ${key} if it has none`;
    return `adds ${amount} to ${dataType === "text" ? "" : `"${nameOf(name)}" in `}${key}${expiry}`;
  }),
  writeText(HSET_SIGNATURE, ([field, value], key) => {
    return `sets ${formatNames([field!])} in ${key} to ${formatValue(value!)}`;
  }),
  writeText(SADD_SIGNATURE, (members, key) => `adds ${formatNames(members)} to ${key}`),
  writeText(ZADD_SIGNATURE, ([, member], key) => `adds ${formatNames([member!])} to ${key}`),
  ...[HDEL_SIGNATURE, SREM_SIGNATURE, ZREM_SIGNATURE].map((command) =>
    writeText(command, (names, key) => `removes ${formatNames(names)} from ${key}`),
  ),
  ...[LPUSH_SIGNATURE, RPUSH_SIGNATURE].map((command) =>
    writeText(
      command,
      (values, key) => `pushes ${values.map(formatValue).join(" and ")} to ${key}`,
    ),
  ),
  writeText(POP_SIGNATURE, (_, key) => `pops from ${key}`),
  writeText(REMOVE_RANGE_SIGNATURE, (_, key) => `removes a range from ${key}`),
  writeText(XADD_SIGNATURE, (_, key) => `appends an entry to ${key}`),
  writeText(LTRIM_SIGNATURE, (_, key) => `trims ${key}`),
  writeText(TRIM_STREAM_SIGNATURE, (_, key) => `trims ${key}`),
]);

/** Describes the replies of the commands with which the client reads. */
const REPLIES = new Map([
  replyText(SUMMARY_SIGNATURE, describeSummary),
  replyText(GET_SIGNATURE, (value) => formatSiblings(value ? [value] : [])),
  replyText(
    HGET_SIGNATURE,
    (value, field) => `: {${value ? `${formatNames(field)}: ${formatValue(value)}` : ""}}`,
  ),
  replyText(SISMEMBER_SIGNATURE, (count, member) => `: {${count > 0 ? formatNames(member) : ""}}`),
  replyText(ZSCORE_SIGNATURE, (score, member) => `: {${score ? formatNames(member) : ""}}`),
  replyText(LINDEX_SIGNATURE, (value) => `: {${value ? formatValue(value) : ""}}`),
  replyText(READ_RANGE_SIGNATURE, describeParts),
  replyText(READ_RANK_SIGNATURE, describeParts),
  replyText(READ_PARTS_SIGNATURE, (found, { dataType, names }) => {
    if (names.length === 0) return describeSummary(found.summary);
    return dataType === "text" ? formatSiblings(valuesOf(found.parts[0])) : describeParts(found);
  }),
]);

function writeText<Input>(
  command: CommandSignature<Input>,
  text: (input: NoInfer<Input>, key: string) => string,
): [CommandSignature, (input: never, key: string) => string] {
  return [command, text];
}

function replyText<Input, Reply>(
  command: CommandSignature<Input, Reply>,
  text: NoInfer<(reply: Reply, input: Input) => string>,
): [CommandSignature, (reply: never, input: never) => string] {
  return [command, text];
}

export function formatHistory(items: readonly HistoryItem[]): string {
  const width = String(items.length).length;
  const lines = items.flatMap(({ title, node, exchanges = [], result }, index) => {
    const requests = withoutRepeats(
      exchanges.map((each) => describe(each) + (each.node === node ? "" : ` (on ${each.node})`)),
    );
    const omitted = requests.length - LINES_MAX;
    if (omitted > 1) requests.splice(LINES_MAX / 2, omitted, `(${omitted} lines are omitted)`);
    const details = result === undefined ? requests : [...requests, result];
    const indent = " ".repeat(width + 4);
    return [`${String(index + 1).padStart(width)}. ${title}`, ...details.map((it) => indent + it)];
  });
  return lines.join("\n");
}

/** Formats a value that application code returned. */
export function formatResult(value: unknown): string {
  const replacer = (_key: string, part: unknown): unknown => {
    if (part instanceof Set || part instanceof Map) return [...(part as Iterable<unknown>)];
    return typeof part === "bigint" ? String(part) : part;
  };
  try {
    return shorten(JSON.stringify(value, replacer));
  } catch {
    return "a value that is not JSON";
  }
}

function withoutRepeats(lines: readonly string[]): string[] {
  const groups: { readonly line: string; count: number }[] = [];
  for (const line of lines) {
    if (groups.at(-1)?.line === line) groups.at(-1)!.count++;
    else groups.push({ line, count: 1 });
  }
  return groups.map(({ line, count }) => (count === 1 ? line : `${line} (${count} times)`));
}

function describe({ request, outcome }: Exchange): string {
  return describeAction(request) + describeOutcome(request, outcome);
}

function describeAction(request: ClientRequest | AtomicItem): string {
  const key = nameOf(request.key);
  if (request.operation === "put") return `writes ${key}: ${formatValue(request.value)}`;
  if (request.operation === "delete") return `deletes ${key}`;
  if (request.operation === "batch") return describeBatch(request.body);
  if (request.operation !== "mutate") return `reads ${key}`;
  return WRITES.get(request.body.command)?.(request.body.input as never, key) ?? `writes ${key}`;
}

function describeBatch({ checks, items, preview, claim, turn }: AtomicBatch): string {
  if (claim !== undefined) {
    const keys = checks.length > 0 ? checks.map(({ key }) => key) : claim;
    return `${turn!.turnMs > 0 ? "claims" : "ends"} its turn at ${keys.map(nameOf).join(" and ")}`;
  }
  if (preview !== undefined) return `reads ${nameOf(preview.key)}`;
  const writes = items.map(describeAction).join(" and ");
  if (items.length > 0) return items.length === 1 ? writes : `atomically ${writes}`;
  return `checks ${checks.map(({ key }) => nameOf(key)).join(" and ")}`;
}

function describeOutcome(request: ClientRequest, outcome: CallOutcome | undefined): string {
  if (outcome === undefined) return ", but has no response yet";
  const batch = request.operation === "batch" ? request.body : undefined;
  if (outcome.kind === "failed") {
    const [first] = (batch && outcome.code === "CONFLICT" && decodeConflict(outcome.context)) || [];
    // A claim that has its turn gets the current values of all its checks, as a conflict.
    if (first !== undefined && batch!.claim !== undefined) return "";
    if (first === undefined && outcome.code === "CONFLICT") return ", but must wait for its turn";
    if (first === undefined) return `, but fails with ${outcome.code}`;
    const key = nameOf(batch!.checks[first.index]!.key);
    if (first.values === undefined) return `, but is rejected, because ${key} has changed`;
    const current =
      formatSiblings(first.values).slice(1) + (batch!.checks.length > 1 ? ` in ${key}` : "");
    return `, but is rejected, because the coordinator has${current}`;
  }
  if (outcome.kind === "not-found") return formatSiblings([]);
  if (outcome.kind === "found") return formatSiblings(outcome.siblings.map(({ value }) => value));
  if (outcome.kind === "result" && batch?.preview !== undefined) {
    const { query } = batch.preview;
    return describeReply(query, decodePreviewResult(query, outcome.result)!.reply);
  }
  const isQuery = outcome.kind === "reply" && request.operation === "query";
  return isQuery ? describeReply(request.body, outcome.reply) : "";
}

function describeReply({ command, input }: CommandCall, reply: unknown): string {
  return REPLIES.get(command)?.(reply as never, input as never) ?? "";
}

function describeSummary({ dataType, size }: KeySummary): string {
  if (dataType === undefined) return formatSiblings([]);
  return dataType === "text" ? ": it exists" : `: size ${size}`;
}

function describeParts(found: FoundParts): string {
  const { dataType } = found.summary;
  const parts = found.parts.map(([name, value]) =>
    dataType === "list"
      ? formatValue(value)
      : dataType === "hash"
        ? `"${nameOf(name)}": ${formatValue(value)}`
        : `"${nameOf(name)}"`,
  );
  return `: ${shorten(`{${parts.sort().join(", ")}}`)}`;
}

function formatSiblings(values: readonly Uint8Array[]): string {
  if (values.length === 0) return ": no value";
  return `: ${values.length > 1 ? "the siblings " : ""}${values.map(formatValue).join(" and ")}`;
}

function formatValue(value: Uint8Array): string {
  return shorten(utf8Decode(value) ?? `${value.length} bytes`);
}

function formatNames(names: Operands): string {
  return names.map((name) => `"${formatValue(name)}"`).join(" and ");
}

function nameOf(binary: string): string {
  return fromBinary(binary) ?? binary;
}

function shorten(text: string): string {
  const line = text.replaceAll("\n", "\\n");
  return line.length > VALUE_CHARS_MAX ? `${line.slice(0, VALUE_CHARS_MAX)}…` : line;
}
