/**
 * Translates a query or a mutation of `commands.ts` to one command of the core, and translates its
 * reply back. It chooses a Redis command if there is one, and otherwise an internal command.
 */
import { assert } from "../../core/base/assert.ts";
import { utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import { callOf, type Command, type CommandCall } from "../../core/commands/command.ts";
import type { FoundParts } from "../../core/commands/fields.ts";
import { CLEAR, SET_TTL, SUMMARY } from "../../core/commands/keys.ts";
import { CLAIM } from "../../core/commands/list-claims.ts";
import { ADD } from "../../core/commands/numbers.ts";
import {
  IMPORT_PARTS,
  PEEK,
  POP,
  READ_PARTS,
  READ_RANGE,
  READ_RANK,
  READ_ROWS,
  READ_WHOLE_KEY,
  REMOVE_RANGE,
  STORE_PARTS,
} from "../../core/commands/parts.ts";
import type { DoubleReply } from "../../core/commands/reply.ts";
import { commandNamed } from "../../core/commands/table.ts";
import type { Part } from "../../core/model/crdt/part.ts";
import { isClaim } from "../../core/model/crdt/list-positions.ts";
import { ENTRIES, fieldsOf } from "../../core/model/crdt/stream-entries.ts";
import type { Condition, Mutation, NamedValue, Query, Reply, Step, ValueType } from "./commands.ts";

export interface TranslatedCommand {
  readonly call: CommandCall;
  toReply(reply: unknown): Reply;
}

type Operand = string | number;
type StepOf<Kind> = Step & { readonly kind: Kind };

const CONDITION_FLAGS = { always: [], "if-absent": ["NX"], "if-present": ["XX"] } as const;

/** The kinds of steps that form one command, and the translation of each such sequence. */
const FORMS: readonly (readonly [RegExp, (mutation: Mutation) => TranslatedCommand])[] = [
  [/^((put )+|(put-score )+)$/, putParts],
  [/^(require )?(clear )?(put )+(expire-at )?$/, storeParts],
  [/^clear ((put )+|(push )+)(expire-after )?$/, importParts],
  [/^(require )?(push )+$/, pushElements],
  [/^(require )?append (trim )?$/, appendEntry],
  [/^(require )?replace $/, replaceValue],
  [/^(remove )+$/, removeParts],
  [/^[a-z-]+ $/, singleStep],
];

/** Returns the call of a Redis command with the operands that follow its key. */
export function redisCall(name: string, ...operands: readonly Operand[]): CommandCall {
  return callOf(
    commandNamed(name)!,
    operands.map((each) => utf8Encode(`${each}`)),
  );
}

export function translate(command: Query | Mutation): TranslatedCommand {
  if (command.kind === "query") return translateQuery(command);
  const kinds = command.steps.map(({ kind }) => `${kind} `).join("");
  const form = FORMS.find(([pattern]) => pattern.test(kinds));
  assert(form !== undefined, "no command has the steps {}; send them as a batch", kinds.trim());
  return form[1](command);
}

export function valueText(value: Uint8Array): string {
  return utf8Decode(value) ?? "(not text)";
}

function translateQuery({ type: dataType, names, select }: Query): TranslatedCommand {
  if (select?.kind === "range") {
    return internal(READ_RANGE, { dataType, range: select.range }, (found) => {
      return { ...inOrder(found), count: found.count - metadataParts(found) };
    });
  }
  if (select?.kind === "rank") {
    return internal(READ_RANK, { dataType, name: select.name }, (found) => {
      return { ...inOrder(found), rank: found.rank ?? -1 };
    });
  }
  if (select?.kind === "sample") {
    return internal(PEEK, { dataType: dataType!, from: select.seed, count: select.count }, byName);
  }
  if (dataType === undefined) {
    if (select === undefined) return internal(READ_WHOLE_KEY, undefined, withoutClaims);
    return internal(SUMMARY, undefined, (summary) => inOrder({ summary, parts: [] }));
  }
  if (select || names) return internal(READ_PARTS, { dataType, names: names ?? [] }, byName);
  return internal(READ_ROWS, { dataType, cursor: 0 }, withoutClaims);
}

function putParts(mutation: Mutation): TranslatedCommand {
  const puts = [...stepsOfKind(mutation, "put"), ...stepsOfKind(mutation, "put-score")];
  const first = puts[0]!;
  const toReply = (added: number): Reply => ({ added });
  if (mutation.type === "sorted-set") {
    const only = first.kind === "put" ? [] : [first.only === "greater" ? "GT" : "LT"];
    const pairs = puts.flatMap(({ name, value }) => [value, name]);
    return redis("zadd", [...CONDITION_FLAGS[first.when], ...only, ...pairs], toReply);
  }
  if (mutation.type === "set" && first.when === "always") {
    return redis(
      "sadd",
      puts.map(({ name }) => name),
      toReply,
    );
  }
  if (mutation.type === "hash") {
    const pairs = puts.flatMap(({ name, value }) => [name, value]);
    if (first.when === "always") return redis("hset", pairs, toReply);
    if (first.when === "if-absent" && puts.length === 1) return redis("hsetnx", pairs, toReply);
  }
  return storeParts(mutation);
}

function storeParts(mutation: Mutation): TranslatedCommand {
  const { when } = stepsOfKind(mutation, "put")[0]!;
  const clears = stepsOfKind(mutation, "clear").length > 0;
  assert(
    when === "always" || (when === "if-absent" && !clears),
    "no command puts these parts {}",
    when,
  );
  const condition = conditionOf(mutation);
  const [expiry] = stepsOfKind(mutation, "expire-at");
  const input = {
    dataType: mutation.type!,
    parts: givenParts(mutation),
    mode: clears ? "replace" : when === "always" ? "put" : "put-new",
    expiresAtMs: expiry && (expiry.untilMs || Infinity),
    ifExists: condition === "always" ? undefined : condition === "if-present",
  } as const;
  return internal(STORE_PARTS, input, ({ isStored, before }) => {
    const { parts: _parts, ...summary } = inOrder({ summary: before, parts: [] });
    return { ...summary, isStored };
  });
}

function importParts(mutation: Mutation): TranslatedCommand {
  const given = givenParts(mutation);
  const parts = stepsOfKind(mutation, "push")[0]?.end === "first" ? given.toReversed() : given;
  const ttlMs = stepsOfKind(mutation, "expire-after")[0]?.ms;
  return internal(IMPORT_PARTS, { dataType: mutation.type!, parts, offset: 0, ttlMs }, () => ({}));
}

function pushElements(mutation: Mutation): TranslatedCommand {
  const pushes = stepsOfKind(mutation, "push");
  const name = (pushes[0]!.end === "first" ? "lpush" : "rpush") + (mustExist(mutation) ? "x" : "");
  return redis(
    name,
    pushes.map(({ value }) => value),
    (length: number) => ({ length }),
  );
}

function appendEntry(mutation: Mutation): TranslatedCommand {
  const flags = mustExist(mutation) ? ["NOMKSTREAM"] : [];
  const trim = stepsOfKind(mutation, "trim").flatMap(({ maxLength }) => ["MAXLEN", maxLength]);
  const { value } = stepsOfKind(mutation, "append")[0]!;
  return redis("xadd", [...flags, ...trim, "*", "value", value], wasStored);
}

function replaceValue(mutation: Mutation): TranslatedCommand {
  const { value, ttlMs } = stepsOfKind(mutation, "replace")[0]!;
  const ttl = ttlMs === undefined ? ["KEEPTTL"] : ttlMs === Infinity ? [] : ["PX", ttlMs];
  const operands = [value, ...CONDITION_FLAGS[conditionOf(mutation)], ...ttl];
  if (mutation.type === undefined) return redis("set", operands, wasStored);
  return redis("set", [...operands, "GET"], oldText);
}

function removeParts(mutation: Mutation): TranslatedCommand {
  const command = mutation.type === "hash" ? "hdel" : mutation.type === "set" ? "srem" : "zrem";
  return redis(
    command,
    stepsOfKind(mutation, "remove").map(({ name }) => name),
    counted,
  );
}

function singleStep({ type: dataType, steps }: Mutation): TranslatedCommand {
  const step = steps[0]!;
  switch (step.kind) {
    case "add":
      return addAmount(dataType!, step);
    case "pop":
      return popParts(dataType!, step);
    case "trim":
      return redis("xtrim", ["MAXLEN", step.maxLength], counted);
    case "remove-range":
      return internal(REMOVE_RANGE, { dataType: dataType!, range: step.range }, counted);
    case "expire-after":
      if (dataType === undefined) return redis("pexpire", [step.ms], didExist);
      return internal(SET_TTL, { dataType, ttlMs: step.ms }, didExist);
    case "expire-at":
      if (step.untilMs > 0) return redis("pexpireat", [step.untilMs], didExist);
      return redis("persist", [], (count) => ({ hadExpiry: count === 1 }));
    default:
      assert(step.kind === "clear", "no command has only the step {}", step.kind);
      if (dataType === "text") return redis("getdel", [], oldText);
      return internal(CLEAR, undefined, didExist);
  }
}

function addAmount(
  dataType: ValueType,
  { name, amount, arithmetic }: StepOf<"add">,
): TranslatedCommand {
  const [prefix, operands] = dataType === "text" ? ["", [amount]] : ["h", [name, amount]];
  switch (arithmetic) {
    case "double":
      return internal(ADD, { dataType, name, amount }, (sum) => ({ sum }));
    case "score":
      return redis("zincrby", [amount, name], ({ value }: DoubleReply) => ({ sum: value }));
    case "integer":
      return redis(`${prefix}incrby`, operands, (sum) => ({ sum: Number(sum) }));
    case "extended":
      return redis(`${prefix}incrbyfloat`, operands, (sum: Uint8Array) => {
        return { sum: Number(valueText(sum)) };
      });
  }
}

function popParts(dataType: ValueType, { select, claimMs }: StepOf<"pop">): TranslatedCommand {
  if (select.kind === "sample") {
    return internal(POP, { dataType, from: select.seed, count: select.count }, byName);
  }
  const range = select.kind === "range" ? select.range : undefined;
  assert(range?.by === "rank" && range.start === 0, "a pop must start at an end");
  const from = range.reverse === true ? "last" : "first";
  const count = range.limit ?? range.stop + 1;
  if (claimMs === undefined) return internal(POP, { dataType, from, count }, inOrder);
  return internal(CLAIM, { from, count, claimMs }, inOrder);
}

function redis(
  name: string,
  operands: readonly Operand[],
  toReply: TranslatedCommand["toReply"],
): TranslatedCommand {
  return { call: redisCall(name, ...operands), toReply };
}

function internal<Input, Result>(
  command: Command<Input, Result>,
  input: NoInfer<Input>,
  toReply: (reply: NoInfer<Result>) => Reply,
): TranslatedCommand {
  return { call: callOf(command, input), toReply };
}

function stepsOfKind<Kind extends Step["kind"]>(
  { steps }: Mutation,
  kind: Kind,
): readonly StepOf<Kind>[] {
  return steps.filter((step): step is StepOf<Kind> => step.kind === kind);
}

function conditionOf(mutation: Mutation): Condition {
  return stepsOfKind(mutation, "require")[0]?.when ?? "always";
}

function mustExist(mutation: Mutation): boolean {
  assert(conditionOf(mutation) !== "if-absent", "no command adds elements only to a new key");
  return conditionOf(mutation) === "if-present";
}

function givenParts({ steps }: Mutation): readonly Part[] {
  return steps.flatMap((step): Part[] => {
    return "value" in step ? [["name" in step ? step.name : "", utf8Encode(step.value)]] : [];
  });
}

function counted(count: number): Reply {
  return { count };
}

function didExist(reply: number | boolean): Reply {
  return { existed: Boolean(reply) };
}

function wasStored(reply: unknown): Reply {
  return { isStored: reply !== null };
}

function oldText(value: Uint8Array | null): Reply {
  return { parts: value === null ? [] : [["", valueText(value)]] };
}

function inOrder(found: FoundParts): Reply {
  const { dataType: type = "none", size, expiresAtMs } = found.summary;
  const parts = found.parts.flatMap(([name, value]): NamedValue[] => {
    if (type !== "stream") return [[type === "list" ? "" : name, valueText(value)]];
    return name.startsWith(ENTRIES) ? [["", valueText(fieldsOf(value)[1]!)]] : [];
  });
  return { type, size: size - metadataParts(found), expiresAtMs, parts };
}

function byName({ summary, parts }: FoundParts): Reply {
  return inOrder({ summary, parts: parts.toSorted(([one], [other]) => (one < other ? -1 : 1)) });
}

/** Whole rows include the claimed elements of a list. */
function withoutClaims({ summary, parts }: FoundParts): Reply {
  const isList = summary.dataType === "list";
  return byName({ summary, parts: isList ? parts.filter(([name]) => !isClaim(name)) : parts });
}

/** One part of a stream is its metadata, unless a concurrent delete has removed it. */
function metadataParts({ summary, parts }: FoundParts): number {
  if (summary.dataType !== "stream") return 0;
  return parts.filter(([name]) => name.startsWith(ENTRIES)).length === summary.size ? 0 : 1;
}
