/**
 * Plans a mutation of a key: it checks the conditions, turns steps that select by order into steps
 * that name their parts, and assigns those to rows. `applySteps` then computes each row's delta.
 *
 * A removal of many chunks does not fit in one write. Its plan covers a bounded number of rows and
 * names the rest of the mutation, which the coordinator plans after it has stored those rows. The
 * header is cleared last, so a failure never leaves chunks without their marker and TTL.
 */
import { bytesEqual } from "../../base/bytes.ts";
import { KEY_TTL } from "../causality/record.ts";
import { keyExpiryOf } from "../causality/register.ts";
import { CollectionView, type RankSpan } from "./answer-query.ts";
import type { MutationAuthor, MutationError, RowStep } from "./apply-steps.ts";
import { type Collection, HEADER_ROW } from "./collection.ts";
import {
  DATA_TYPES,
  type DataType,
  dataTypeOfPath,
  hasMarker,
  partName,
  partPath,
} from "./data-type.ts";
import { withDefaultTtl } from "./default-ttl.ts";
import { claimed, positionBetween } from "./list-positions.ts";
import { type CrdtMutation, type MutationStep, pathsOf } from "./mutation.ts";
import { versionTagOf } from "./query.ts";
import { RowRouter, type RowSteps } from "./row-router.ts";
import { scoreOf } from "./score.ts";
import type { PartRange } from "./selection.ts";
import type { PartsAnswer } from "./summary.ts";

export interface MutationPlan {
  /** The steps of each row, to be stored in one atomic write. The header comes last. */
  readonly changes: readonly RowSteps[];
  /** The state before the mutation. If it is undefined, the plan of `rest` has it. */
  readonly answer: PartsAnswer | undefined;
  /** What remains to be planned once the changes are stored and the index has them. */
  readonly rest: CrdtMutation | undefined;
}

const REMOVAL_ROWS_MAX = 32;

type NamedStep = Exclude<RowStep, { kind: "mark" | "unmark" | "keep-version" }>;
/** A step whose conditions and ranks are resolved. */
type ResolvedStep = NamedStep | { readonly kind: "remove-span"; readonly span: RankSpan };

/** `author` is that of the header. Planning changes nothing. */
export function planMutation(
  collection: Collection,
  mutation: CrdtMutation,
  author: MutationAuthor,
): MutationPlan | MutationError {
  return new Planner(collection, mutation, author).plan();
}

class Planner {
  readonly #collection: Collection;
  readonly #mutation: CrdtMutation;
  readonly #author: MutationAuthor;
  readonly #view: CollectionView;
  readonly #popped: string[] = [];
  #removedCount = 0;
  #claimedUntilMs: number | undefined = undefined;
  /** The outermost positions of the list, including the elements pushed so far. */
  #ends: { first: string | undefined; last: string | undefined } | undefined = undefined;
  /** The scores that earlier `put-score` steps have set. */
  #scores: Map<string, number> | undefined = undefined;

  constructor(collection: Collection, mutation: CrdtMutation, author: MutationAuthor) {
    this.#collection = collection;
    this.#mutation = mutation;
    this.#author = author;
    this.#view = new CollectionView(collection, author.wallMs);
  }

  plan(): MutationPlan | MutationError {
    const { dataType } = this.#mutation;
    const problem = this.#view.checkType(dataType);
    if (problem !== undefined) return problem;
    const hasChunks = this.#collection.chunkCount > 0;
    const preparation = hasChunks ? this.#removeInvisible() : undefined;
    if (preparation !== undefined) {
      return { changes: preparation, answer: undefined, rest: this.#mutation };
    }
    const steps = this.#resolve();
    const answer = this.#answer();
    if (this.#mutation.steps.length === 0 && !this.#collection.isExpired(this.#author.wallMs)) {
      return { changes: this.#reconcileMarker(), answer, rest: undefined };
    }
    if (!hasChunks) return this.#route(steps, answer);
    const clearAt = steps.findLastIndex(({ kind }) => kind === "clear" || kind === "replace");
    if (clearAt >= 0) {
      const rest = steps.slice(clearAt).filter((step) => step.kind !== "remove-span");
      const changes = this.#clearChunks();
      if (rest.length > 1 || changes.length < this.#collection.chunkCount) {
        return { changes, answer, rest: { dataType, steps: rest } };
      }
      return { changes: [...changes, { row: HEADER_ROW, steps: rest }], answer, rest: undefined };
    }
    const spans = steps.flatMap((step) => (step.kind === "remove-span" ? [step.span] : []));
    const removals = this.#boundedRemovals(spans);
    if (removals.length === this.#removedCount) return this.#route(steps, answer);
    const rest = steps.map((step) =>
      step.kind === "remove-span" ? this.#byBounds(step.span) : step,
    );
    return { changes: this.#routeRemovals(removals), answer, rest: { dataType, steps: rest } };
  }

  get #removalRowsMax(): number {
    return this.#collection.limits.removalRows ?? REMOVAL_ROWS_MAX;
  }

  /** Removes some of the chunks of an expired key, or of the parts that another type hides. */
  #removeInvisible(): readonly RowSteps[] | undefined {
    if (this.#collection.isExpired(this.#author.wallMs)) return this.#clearChunks();
    const { dataType } = this.#mutation;
    if (dataType === undefined) return undefined;
    const spans = DATA_TYPES.filter((each) => each !== dataType).map((each) => {
      const order = this.#collection.storedOrder(each);
      return { order, from: 0, to: order.size };
    });
    const removals = this.#boundedRemovals(spans);
    return removals.length === 0 ? undefined : this.#routeRemovals(removals);
  }

  /** A mutation without steps leaves a marker exactly if a chunk has parts. */
  #reconcileMarker(): readonly RowSteps[] {
    const collection = this.#collection;
    const isMarked = hasMarker(collection.header);
    if (collection.chunkParts === 0) {
      // Such chunks have only counter dots that a reset hides.
      const steps: readonly RowStep[] = isMarked ? [{ kind: "unmark" }] : [];
      return [...this.#clearChunks(), { row: HEADER_ROW, steps }];
    }
    const dataType = DATA_TYPES.find((each) => collection.storedOrder(each).size > 0)!;
    return [{ row: HEADER_ROW, steps: isMarked ? [] : [{ kind: "mark", dataType }] }];
  }

  #clearChunks(): readonly RowSteps[] {
    const changes: RowSteps[] = [];
    for (const { id } of this.#collection.chunksFrom(0)) {
      if (changes.push({ row: id, steps: [{ kind: "clear" }] }) === this.#removalRowsMax) break;
    }
    return changes;
  }

  /** Returns the first paths of the spans, as many as one write may remove. */
  #boundedRemovals(spans: readonly Pick<RankSpan, "order" | "from" | "to">[]): readonly string[] {
    const paths: string[] = [];
    const rows = new Set<number>();
    for (const { order, from, to } of spans) {
      for (const path of order.paths(from, to)) {
        if (rows.size >= this.#removalRowsMax) return paths;
        paths.push(path);
        for (const row of this.#collection.rowsOf(path)) rows.add(row);
      }
    }
    return paths;
  }

  #routeRemovals(paths: readonly string[]): readonly RowSteps[] {
    const router = new RowRouter(this.#collection, this.#author, true);
    for (const path of paths) router.add({ kind: "remove", path });
    return router.finish(this.#view.dataType);
  }

  /** Returns a step that removes a span even after its ranks have shifted. */
  #byBounds({ order, from, to, isByScore }: RankSpan): MutationStep {
    const boundAt = (rank: number): { name: string; score: number } => {
      const path = order.pathAt(rank);
      return { name: partName(path), score: scoreOf(this.#collection.value(path)!) };
    };
    const [min, max] = [boundAt(from), boundAt(to - 1)];
    const range: PartRange = isByScore
      ? { by: "score", min, max }
      : { by: "name", min: { name: min.name }, max: { name: max.name } };
    return { kind: "remove-range", range };
  }

  #route(steps: readonly ResolvedStep[], answer: PartsAnswer): MutationPlan | MutationError {
    const collection = this.#collection;
    const view = this.#view;
    const router = new RowRouter(collection, this.#author, view.isChunked);
    const { dataType } = this.#mutation;
    if (collection.isExpired(this.#author.wallMs)) router.add({ kind: "clear" });
    else this.#dropLeftovers(router, dataType);
    for (const step of steps) {
      if (step.kind === "remove-span") {
        const { order, from, to } = step.span;
        for (const path of order.paths(from, to)) router.add({ kind: "remove", path });
      } else {
        const problem = router.add(step);
        if (problem !== undefined) return problem;
      }
    }
    if (this.#isRenewal()) router.add({ kind: "keep-version" });
    return { changes: router.finish(view.dataType ?? dataType), answer, rest: undefined };
  }

  /** Returns true if the mutation stores some members again, and changes nothing else. */
  #isRenewal(): boolean {
    if (this.#view.dataType === undefined) return false;
    let isWriting = false;
    for (const step of this.#mutation.steps) {
      if (step.kind !== "put-member") return false;
      const stored = this.#collection.value(step.path);
      if (step.when === (stored === undefined ? "if-present" : "if-absent")) continue;
      if (stored === undefined || !bytesEqual(stored, step.value)) return false;
      isWriting = true;
    }
    return isWriting;
  }

  /** Removes the header's parts of other types, and the TTL of a key that has become empty. */
  #dropLeftovers(router: RowRouter, dataType: DataType | undefined): void {
    const isEmptied = this.#view.isChunked && this.#view.dataType === undefined;
    for (const { kind, path } of this.#collection.header.dots) {
      if (kind === KEY_TTL) {
        if (isEmptied) router.add({ kind: "expire-at", untilMs: 0 });
      } else if (dataType !== undefined && dataTypeOfPath(path) !== dataType) {
        router.add({ kind: "remove", path });
      }
    }
  }

  /** Returns the parts that the steps name or pop, or the whole key if a step applies to it. */
  #answer(): PartsAnswer {
    const { steps } = this.#mutation;
    const isSelecting = steps.some(({ kind }) => SELECTING.has(kind));
    if (!isSelecting && pathsOf(steps) === undefined) {
      const isCompared = steps.some(({ kind }) => kind === "require-unchanged");
      return isCompared ? this.#view.whole() : this.#view.outline();
    }
    const paths = [...this.#popped];
    for (const step of steps) if ("path" in step) paths.push(step.path);
    const cursor = this.#claimedUntilMs ?? 0;
    return this.#view.answer({ paths, count: this.#removedCount, cursor });
  }

  /** Resolves the steps in order. A condition that is not met skips the rest. */
  #resolve(): readonly ResolvedStep[] {
    const resolved: ResolvedStep[] = [];
    const exists = this.#view.dataType !== undefined;
    for (const step of this.#mutation.steps) {
      if (step.kind === "require") {
        if (step.when === (exists ? "if-absent" : "if-present")) break;
      } else if (step.kind === "require-unchanged") {
        if (!bytesEqual(step.versionTag, versionTagOf(this.#answer().record))) break;
      } else if (step.kind === "push") resolved.push(this.#push(step));
      else if (step.kind === "pop") this.#pop(step, resolved);
      else if (step.kind === "remove-range") {
        const span = this.#view.span(step.range);
        if (span === undefined || span.from === span.to) continue;
        this.#removedCount += span.to - span.from;
        resolved.push({ kind: "remove-span", span });
      } else if (step.kind === "put-score") {
        const { path, value, when } = step;
        if (this.#improvesScore(step)) resolved.push({ kind: "put", path, value, when });
      } else if (step.kind === "put-member") resolved.push({ ...step, kind: "put" });
      else if (!this.#hasNoEffect(step)) resolved.push(step);
    }
    const { defaultTtlMs } = this.#author;
    return defaultTtlMs === undefined
      ? resolved
      : withDefaultTtl<ResolvedStep>(resolved, exists, defaultTtlMs);
  }

  #push({ end, value }: Extract<MutationStep, { kind: "push" }>): NamedStep {
    if (this.#ends === undefined) {
      const order = this.#collection.storedOrder("list");
      const at = (rank: number): string | undefined => {
        return order.size === 0 ? undefined : partName(order.pathAt(rank));
      };
      this.#ends = { first: at(0), last: at(order.size - 1) };
    }
    const ends = this.#ends;
    const { high, low, epoch, n } = this.#author;
    const origin = `${high}.${low}.${epoch}.${n}`;
    const position =
      end === "first"
        ? positionBetween(undefined, ends.first, origin)
        : positionBetween(ends.last, undefined, origin);
    ends[end] = position;
    ends[end === "first" ? "last" : "first"] ??= position;
    return { kind: "put", path: partPath("list", position), value, when: "always" };
  }

  #pop(step: Extract<MutationStep, { kind: "pop" }>, resolved: ResolvedStep[]): void {
    const { select, claimMs } = step;
    for (const path of this.#view.select(select).paths) {
      this.#popped.push(path);
      resolved.push({ kind: "remove", path });
      if (claimMs === undefined || this.#view.dataType !== "list") continue;
      const value = this.#collection.value(path)!;
      const untilMs = (this.#claimedUntilMs ??= Math.floor(this.#author.wallMs) + claimMs);
      resolved.push({ kind: "put", path: claimed(path, untilMs), value, when: "always" });
    }
  }

  /** These steps would only change the key's version, which would abort a `WATCH`. */
  #hasNoEffect(step: NamedStep): boolean {
    if (this.#mutation.steps.length > 1 || this.#view.dataType === undefined) return false;
    if (step.kind === "expire-at" && step.untilMs === 0) {
      return this.#view.isChunked && keyExpiryOf(this.#collection.header) === Infinity;
    }
    if (step.kind !== "add" || step.arithmetic !== "score") return false;
    const stored = this.#collection.value(step.path);
    return stored !== undefined && scoreOf(stored) + Number(step.amount) === scoreOf(stored);
  }

  #improvesScore(step: Extract<MutationStep, { kind: "put-score" }>): boolean {
    const { path, when, only } = step;
    this.#scores ??= new Map();
    const stored = this.#view.dataType === undefined ? undefined : this.#collection.value(path);
    const before = this.#scores.get(path) ?? (stored && scoreOf(stored));
    if (when === (before === undefined ? "if-present" : "if-absent")) return false;
    const after = scoreOf(step.value);
    if (before !== undefined && (only === "greater" ? after <= before : after >= before)) {
      return false;
    }
    this.#scores.set(path, after);
    return true;
  }
}

const SELECTING: ReadonlySet<MutationStep["kind"]> = new Set([
  "push",
  "pop",
  "remove-range",
] as const);
