/** Describes the steps of a run and their requests in plain words. */
import {
  type AtomicBatch,
  decodeAtomicBatch,
  decodeConflict,
  decodePreviewResult,
} from "../core/protocol/atomic-batch.ts";
import { fromBinary, utf8Decode } from "../core/base/utf8.ts";
import { type DataType, partName } from "../core/model/crdt/data-type.ts";
import { decodeMutation, type MutationStep } from "../core/model/crdt/mutation.ts";
import { decodeQuery } from "../core/model/crdt/query.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import type { CallOutcome } from "../core/retry/call-outcome.ts";
import type { Exchange } from "./simulated-backend.ts";
import { type Answer, valuesOf } from "../core/model/crdt/answer.ts";

/** One numbered entry of a history. The entry of an operation is completed when it ends. */
export interface HistoryItem {
  readonly title: string;
  readonly node?: string;
  readonly exchanges?: readonly Exchange[];
  result?: string | undefined;
}

const LINES_MAX = 8;
const VALUE_CHARS_MAX = 120;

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

function describeAction(request: Pick<ClientRequest, "operation" | "key" | "value">): string {
  const key = nameOf(request.key);
  const { operation, value } = request;
  if (operation === "put") return `writes ${key}: ${formatValue(value)}`;
  if (operation === "delete") return `deletes ${key}`;
  if (operation === "batch") return describeBatch(decodeAtomicBatch(value)!);
  if (operation !== "mutate") return `reads ${key}`;
  const { dataType, steps } = decodeMutation(value)!;
  return steps.flatMap((step) => describeStep(step, dataType, key)).join(" and ");
}

function describeBatch({ checks, items, preview }: AtomicBatch): string {
  if (preview !== undefined) return `reads ${nameOf(preview.key)}`;
  const writes = items.map(describeAction).join(" and ");
  if (items.length > 0) return items.length === 1 ? writes : `atomically ${writes}`;
  return `checks ${checks.map(({ key }) => nameOf(key)).join(" and ")}`;
}

function describeStep(step: MutationStep, type: DataType | undefined, key: string): string[] {
  const part = "path" in step && step.path !== "" ? `"${nameOf(partName(step.path))}"` : undefined;
  switch (step.kind) {
    case "replace":
      return [`writes ${key}: ${formatValue(step.value)}`];
    case "put":
    case "put-member":
      if (type === "hash") return [`sets ${part} in ${key} to ${formatValue(step.value)}`];
      return [part === undefined ? `writes ${key}` : `adds ${part} to ${key}`];
    case "add":
      return [`adds ${step.amount} to ${part === undefined ? key : `${part} in ${key}`}`];
    case "remove":
      return [`removes ${part ?? "the value"} from ${key}`];
    case "put-score":
      return [`offers the score ${formatValue(step.value)} for ${part} in ${key}`];
    case "push":
      return [`pushes ${formatValue(step.value)} to ${key}`];
    case "pop":
      return [`pops from ${key}`];
    case "remove-range":
      return [`removes a range from ${key}`];
    case "append":
      return [`appends an entry to ${key}`];
    case "trim":
      return [`trims ${key}`];
    case "ensure-expiry":
      return [`sets the expiry of ${key} if it has none`];
    case "clear":
      return [`deletes ${key}`];
    case "expire-at":
    case "expire-after":
      return [`sets the expiry of ${key}`];
    case "require":
      return [];
  }
}

function describeOutcome(request: ClientRequest, outcome: CallOutcome | undefined): string {
  if (outcome === undefined) return ", but has no response yet";
  const batch = request.operation === "batch" ? decodeAtomicBatch(request.value) : undefined;
  if (outcome.kind === "failed") {
    const [first] = (batch && outcome.code === "CONFLICT" && decodeConflict(outcome.context)) || [];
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
    return describeAnswer(batch.preview.query, decodePreviewResult(outcome.result)!.answer);
  }
  const isQuery = outcome.kind === "parts" && request.operation === "query";
  return isQuery ? describeAnswer(request.value, outcome) : "";
}

function describeAnswer(query: Uint8Array, answer: Answer): string {
  const { dataType = "text", select } = decodeQuery(query)!;
  if (select?.kind === "summary") {
    const { dataType: found, size } = answer.summary;
    if (found === undefined) return formatSiblings([]);
    return found === "text" ? ": it exists" : `: size ${size}`;
  }
  if (dataType === "text") return formatSiblings(valuesOf(answer.parts[0]));
  const parts = answer.parts.map(([name, value]) =>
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

function nameOf(binary: string): string {
  return fromBinary(binary) ?? binary;
}

function shorten(text: string): string {
  const line = text.replaceAll("\n", "\\n");
  return line.length > VALUE_CHARS_MAX ? `${line.slice(0, VALUE_CHARS_MAX)}…` : line;
}
