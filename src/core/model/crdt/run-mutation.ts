/**
 * Runs a mutation against a view. Conditions on the key, selections and ranges see the state before
 * the mutation, and so does its answer. A mutation that fails changes nothing.
 *
 * The removal of a large range does not fit in one write. Only its first parts are removed then,
 * and the result names the rest of the mutation, which runs after those rows are stored.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Answer, MutationError, Part } from "./answer.ts";
import { dataTypeOfPath, partName, partPath, typeMismatch } from "./data-type.ts";
import { increment } from "./increment.ts";
import type { KeyView } from "./key-view.ts";
import { claimed, positionBetween } from "./list-positions.ts";
import type { CrdtMutation, MutationStep } from "./mutation.ts";
import { viewAnswer, checkType, partsAt, type RankSpan, select, spanOf } from "./run-query.ts";
import { scoreOf } from "./score.ts";
import type { PartRange } from "./selection.ts";
import { StreamSteps } from "./stream-steps.ts";

type TtlStep = Extract<MutationStep, { kind: "replace" | "expire-after" }>;

export interface MutationOptions {
  /** A text that no concurrent mutation of the key uses. It makes new names unique. */
  readonly origin: string;
  /** The default TTL of the key's bucket. */
  readonly defaultTtlMs: number | undefined;
  /** The most rows from which ranges remove parts at a time. */
  readonly removalRows: number;
}

export interface MutationResult {
  /** The state before the mutation. If it is undefined, the result of `rest` has it. */
  readonly answer: Answer | undefined;
  /** The mutation to run once the changes of the view are stored. */
  readonly rest: CrdtMutation | undefined;
}

type Step<Kind> = Extract<MutationStep, { kind: Kind }>;

/** A step that no longer depends on the state before the mutation. */
type ResolvedStep =
  | Exclude<
      MutationStep,
      Step<"require" | "push" | "pop" | "remove-range" | "ensure-expiry" | "append" | "trim">
    >
  | { readonly kind: "remove-span"; readonly span: RankSpan; paths: readonly string[] };

export function runMutation(
  view: KeyView,
  mutation: CrdtMutation,
  options: MutationOptions,
): MutationResult | MutationError {
  const problem = checkType(view, mutation.dataType);
  if (problem !== undefined) return problem;
  if (mutation.dataType !== undefined && view.hasObsoleteData) {
    const rows = new Set<number>();
    const hidden = takeWithinRows(view, view.hiddenPaths(), rows, options.removalRows);
    view.dropHidden(hidden);
    if (rows.size >= options.removalRows) return { answer: undefined, rest: mutation };
  }
  const resolved = resolve(view, mutation, options);
  if ("code" in resolved) return resolved;
  const { steps, answer } = resolved;
  const rest = boundRemovals(view, steps, options.removalRows);
  if (rest !== undefined) return { answer, rest: { dataType: mutation.dataType, steps: rest } };
  // A single step fails before it changes anything. Several are checked first.
  const failure = steps.length > 1 ? dryRun(view, steps) : undefined;
  return failure ?? applyAll(view, steps) ?? { answer, rest: undefined };
}

/** Resolves the steps in order. A condition that is not met skips the rest. */
function resolve(
  view: KeyView,
  mutation: CrdtMutation,
  { origin, defaultTtlMs }: MutationOptions,
): { readonly steps: readonly ResolvedStep[]; readonly answer: Answer } | MutationError {
  const exists = view.dataType !== undefined;
  const steps: ResolvedStep[] = [];
  const selected: Part[] = [];
  const ends: { first?: string | undefined; last?: string | undefined } = {};
  let [count, cursor] = [0, 0];
  let stream: StreamSteps | undefined;
  for (const step of mutation.steps) {
    if (step.kind === "require") {
      if (step.when === (exists ? "if-absent" : "if-present")) break;
    } else if (step.kind === "push") {
      const { end, value } = step;
      const outermost = (ends[end] ??= view.listEnd(end)?.slice(1));
      const position = (ends[end] =
        end === "first"
          ? positionBetween(undefined, outermost, origin)
          : positionBetween(outermost, undefined, origin));
      if (outermost === undefined) ends.first = ends.last = position;
      steps.push({ kind: "put", path: partPath("list", position), value, when: "always" });
    } else if (step.kind === "pop") {
      for (const part of step.select.kind === "record" ? [] : select(view, step.select).parts) {
        const path = partPath(view.dataType!, part[0]);
        selected.push(part);
        if (step.claimMs !== undefined && view.dataType === "list") {
          cursor ||= Math.floor(view.wallMs) + step.claimMs;
          // The claim comes first, so that the list is never empty and keeps its TTL.
          steps.push({ kind: "put", path: claimed(path, cursor), value: part[1], when: "always" });
        }
        steps.push({ kind: "remove", path });
      }
    } else if (step.kind === "remove-range") {
      const span = spanOf(view, step.range);
      if (span === undefined || span.from === span.to) continue;
      count += span.to - span.from;
      steps.push({ kind: "remove-span", span, paths: [] });
    } else if (step.kind === "ensure-expiry") {
      if (view.expiresAtMs === Infinity) steps.push({ kind: "expire-after", ms: step.ms });
    } else if (step.kind === "append" || step.kind === "trim") {
      const problem = checkType(view, "stream");
      if (problem !== undefined) return problem;
      stream ??= new StreamSteps(view);
      if (step.kind === "append") {
        const appended = stream.append(step, origin);
        if ("code" in appended) return appended;
        selected.push([appended.name, EMPTY_BYTES]);
        for (const put of appended.puts) steps.push(put);
        continue;
      }
      const trimmed = stream.trim(step);
      if (trimmed === undefined) continue;
      count += trimmed.count;
      for (const span of trimmed.spans) steps.push({ kind: "remove-span", span, paths: [] });
      steps.push(trimmed.put);
    } else steps.push(step);
  }
  const answer = viewAnswer(view, {
    parts: [...selected, ...namedParts(view, mutation)],
    count,
    cursor,
  });
  if (defaultTtlMs === undefined) return { steps, answer };
  return { steps: withDefaultTtl<ResolvedStep>(steps, exists, defaultTtlMs), answer };
}

/** A text counts as named by every step. */
function namedParts(view: KeyView, { steps }: CrdtMutation): readonly Part[] {
  if (view.dataType === "text") return partsAt(view, [""]);
  const paths: string[] = [];
  for (const step of steps) if ("path" in step) paths.push(step.path);
  return partsAt(view, paths);
}

/**
 * Finds the paths of the spans. If they are in too many rows, it removes the first ones from the
 * view, and returns the steps that remain.
 */
function boundRemovals(
  view: KeyView,
  steps: readonly ResolvedStep[],
  rowsMax: number,
): readonly MutationStep[] | undefined {
  let rows: Set<number> | undefined;
  let isComplete = true;
  for (const step of steps) {
    if (step.kind !== "remove-span") continue;
    const { order, from, to } = step.span;
    step.paths = takeWithinRows(view, order.paths(from, to), (rows ??= new Set()), rowsMax);
    if (step.paths.length < to - from) isComplete = false;
  }
  if (isComplete) return undefined;
  const rest = steps.map((step) =>
    step.kind === "remove-span" ? byBounds(view, step.span) : step,
  );
  for (const step of steps) if (step.kind === "remove-span") apply(view, step);
  return rest;
}

/** Returns the first paths, until `rows` has `rowsMax` of the rows that they are in. */
function takeWithinRows(
  { stored }: KeyView,
  paths: Iterable<string>,
  rows: Set<number>,
  rowsMax: number,
): readonly string[] {
  const taken: string[] = [];
  for (const path of paths) {
    if (rows.size >= rowsMax) break;
    taken.push(path);
    for (const row of stored.rowsOf(path)) rows.add(row);
  }
  return taken;
}

/** Returns a step that removes a span even after its ranks have shifted. */
function byBounds(view: KeyView, { order, from, to, isByScore }: RankSpan): MutationStep {
  const boundAt = (rank: number): { name: string; score: number } => {
    const path = order.pathAt(rank);
    return { name: partName(path), score: scoreOf(view.get(path)!) };
  };
  const [min, max] = [boundAt(from), boundAt(to - 1)];
  const range: PartRange = isByScore
    ? { by: "score", min, max }
    : { by: "name", min: { name: min.name }, max: { name: max.name } };
  return { kind: "remove-range", range };
}

function applyAll(view: KeyView, steps: readonly ResolvedStep[]): MutationError | undefined {
  const { dataType, expiresAtMs } = view;
  let isReplaced = false;
  for (const step of steps) {
    const wasEmptied = view.dataType === undefined && dataType !== undefined && !isReplaced;
    const problem = apply(view, step);
    if (problem !== undefined) return problem;
    // A key keeps its TTL if a mutation removes its last part and then adds another.
    if (step.kind === "clear" || step.kind === "replace" || step.kind.startsWith("expire")) {
      isReplaced = true;
    } else if (wasEmptied) view.expireAt(expiresAtMs);
  }
  return undefined;
}

/** Returns the error of the first step that would fail, by following the type and the values. */
function dryRun(view: KeyView, steps: readonly ResolvedStep[]): MutationError | undefined {
  let { dataType } = view;
  let isCleared = false;
  const values = steps.some(({ kind }) => kind === "add")
    ? new Map<string, Uint8Array | undefined>()
    : undefined;
  for (const step of steps) {
    if (step.kind === "clear" || step.kind === "replace") {
      [dataType, isCleared] = [step.kind === "replace" ? "text" : undefined, true];
      values?.clear();
      if (step.kind === "replace") values?.set("", step.value);
    } else if (step.kind === "remove-span") {
      for (const path of step.paths) values?.set(path, undefined);
    } else if (step.kind === "remove") values?.set(step.path, undefined);
    else if ("path" in step) {
      const { path } = step;
      const detail = typeMismatch(dataType, dataTypeOfPath(path));
      if (detail !== undefined) return { code: "WRONG_TYPE", detail };
      dataType = dataTypeOfPath(path);
      if (values === undefined) continue;
      const before = values.has(path) || isCleared ? values.get(path) : view.get(path);
      if (step.kind !== "add") values.set(path, isPut(step, before) ? step.value : before);
      else {
        const result = increment(before, step, view.stored.isMergedCounter(path));
        if ("code" in result) return result;
        values.set(path, result.value);
      }
    }
  }
  return undefined;
}

function apply(view: KeyView, step: ResolvedStep): MutationError | undefined {
  switch (step.kind) {
    case "put":
    case "put-member":
    case "put-score": {
      const problem = checkType(view, dataTypeOfPath(step.path));
      if (problem !== undefined) return problem;
      const isAlways = step.kind !== "put-score" && step.when === "always";
      if (!isAlways && !isPut(step, view.get(step.path))) return undefined;
      view.put(step.path, step.value, step.kind === "put-member");
      return undefined;
    }
    case "add":
      return checkType(view, dataTypeOfPath(step.path)) ?? add(view, step);
    case "remove":
      view.remove(step.path);
      return undefined;
    case "remove-span":
      for (const path of step.paths) view.remove(path);
      return undefined;
    case "clear":
      view.clear();
      return undefined;
    case "replace": {
      const { value, ttlMs } = step;
      view.replace(value, ttlMs === undefined ? view.expiresAtMs : view.wallMs + ttlMs);
      return undefined;
    }
    case "expire-at":
      view.expireAt(step.untilMs || Infinity);
      return undefined;
    case "expire-after":
      view.expireAt(view.wallMs + step.ms);
      return undefined;
  }
}

/** Whether the step's condition holds for the current value of its part. */
function isPut(
  step: Step<"put" | "put-member" | "put-score">,
  before: Uint8Array | undefined,
): boolean {
  if (step.when === (before === undefined ? "if-present" : "if-absent")) return false;
  if (step.kind !== "put-score" || before === undefined) return true;
  const [from, to] = [scoreOf(before), scoreOf(step.value)];
  return step.only === "greater" ? to > from : to < from;
}

function add(view: KeyView, step: Step<"add">): MutationError | undefined {
  const { path, arithmetic } = step;
  const before = view.get(path);
  const result = increment(before, step, view.stored.isMergedCounter(path));
  if ("code" in result) return result;
  const { value, amount } = result;
  // A score that stays the same must not change the key's history, which would abort a `WATCH`.
  if (arithmetic === "score" && before !== undefined && scoreOf(before) === scoreOf(value)) return;
  if (amount === undefined) view.put(path, value);
  else view.add({ kind: "add", path, amount, arithmetic: "exact" }, value);
  return undefined;
}

/**
 * Adds a bucket's default TTL to a mutation that creates a key or replaces all of it.
 *
 * `steps` are those that will run. A mutation that sets or removes an expiry keeps its choice.
 */
function withDefaultTtl<Given extends { readonly kind: string }>(
  steps: readonly (Given | TtlStep)[],
  exists: boolean,
  ttlMs: number,
): readonly (Given | TtlStep)[] {
  const has = (...kinds: readonly MutationStep["kind"][]): boolean => {
    return steps.some(({ kind }) => (kinds as readonly string[]).includes(kind));
  };
  if (has("expire-at", "expire-after")) return steps;
  if (!has("replace")) {
    const isNew = (!exists || has("clear")) && has("put", "add");
    return isNew ? [...steps, { kind: "expire-after", ms: ttlMs }] : steps;
  }
  return steps.map((step) => {
    if (!isReplace(step)) return step;
    const hasNoExpiry = step.ttlMs === Infinity || (step.ttlMs === undefined && !exists);
    return hasNoExpiry ? { ...step, ttlMs } : step;
  });
}

function isReplace(step: { readonly kind: string }): step is Extract<TtlStep, { kind: "replace" }> {
  return step.kind === "replace";
}
