/**
 * What becomes of a record by a change: the delta, which goes to all owners like that of a put.
 *
 *     record   f.name a1 "Ada"   f.age a2 36
 *     change   put f.name "Eve", add f.age 1
 *     delta    covers a1         f.name a3 "Eve"   f.age a4 {count 1}
 *
 * It covers exactly the dots that it replaces, so whatever others write elsewhere in the key stays.
 */
import { bytesEqual } from "../../base/bytes.ts";
import type { Actor } from "../causality/actor.ts";
import { contextOf, joinContexts } from "../causality/context.ts";
import {
  activeChain,
  decodeCount,
  encodeCount,
  parseNumber,
  resetsForOtherActors,
} from "../causality/counter.ts";
import { type HybridTime, timeAfter } from "../causality/hybrid-time.ts";
import {
  type Dot,
  compareDots,
  COUNT,
  EMPTY_RECORD,
  EXPIRING,
  KEY_TTL,
  CausalRecord,
  REGISTER,
} from "../causality/record.ts";
import {
  EXPIRY_MS_MAX,
  ttlPayload,
  expiryOf,
  isExpired,
  isDead,
  nextTime,
  registerPayload,
  registerTime,
  registerValue,
  siblingsOf,
} from "../causality/register.ts";
import {
  type CrdtMutation,
  type MutationCondition,
  pathsOf,
  type MutationStep,
} from "./mutation.ts";
import { versionTagOf, selectParts } from "./query.ts";
import { type DataType, dataTypeOf, dataTypeOfPath, checkDataType } from "./data-type.ts";

/** Who makes the change, and from which dot on. */
export interface MutationAuthor extends Actor {
  readonly n: number;
  readonly wallMs: number;
}

export interface MutationResult {
  readonly delta: CausalRecord;
  /** What there was of the parts that the change names. */
  readonly before: CausalRecord;
}

export interface MutationError {
  readonly code: "WRONG_TYPE" | "NOT_A_NUMBER";
  readonly detail: string;
}

/** Where a life is kept: no shape has this path. */
const TTL_PATH = "!";

export function applyMutation(
  record: CausalRecord,
  { dataType, steps }: CrdtMutation,
  author: MutationAuthor,
): MutationResult | MutationError {
  const detail = checkDataType(record, dataType, author.wallMs);
  if (detail !== undefined) return { code: "WRONG_TYPE", detail };
  const before = selectParts(record, pathsOf(steps), author.wallMs);
  const builder = new DeltaBuilder(record, author);
  if (dataType !== undefined) builder.coverHidden(dataType);
  for (const step of steps) {
    if (step.kind === "require" && !isConditionMet(step.when, record, author.wallMs)) break;
    if (step.kind === "require-unchanged" && !bytesEqual(step.versionTag, versionTagOf(before))) {
      break;
    }
    const problem = builder.apply(step);
    if (problem !== undefined) return problem;
  }
  return { delta: builder.delta(), before };
}

function isConditionMet(when: MutationCondition, record: CausalRecord, wallMs: number): boolean {
  const exists = dataTypeOf(record, wallMs) !== undefined;
  return when === "always" || exists === (when === "if-present");
}

/** The parts as they are after each step, and what the steps have made of dots. */
class DeltaBuilder {
  readonly #record: CausalRecord;
  readonly #author: MutationAuthor;
  readonly #parts: Map<string, Dot[]> = new Map();
  readonly #covered: Set<Dot> = new Set();
  readonly #minted: Set<Dot> = new Set();
  #time: HybridTime;
  #n: number;

  constructor(record: CausalRecord, author: MutationAuthor) {
    this.#record = record;
    this.#author = author;
    this.#n = author.n;
    this.#time = nextTime(record, author.wallMs);
    const isRecordDead = isDead(record, author.wallMs);
    for (const dot of record.dots) {
      if (isRecordDead || isExpired(dot, author.wallMs)) this.#covered.add(dot);
      else this.#dotsAt(dot.path).push(dot);
    }
  }

  /** What shows is of one shape: the others are written over. */
  coverHidden(dataType: DataType): void {
    for (const path of this.#parts.keys()) {
      if (path !== TTL_PATH && dataTypeOfPath(path) !== dataType) this.#cover(path);
    }
  }

  apply(step: MutationStep): MutationError | undefined {
    switch (step.kind) {
      case "put":
        return this.#put(step);
      case "add":
        return this.#add(step);
      case "remove":
        return this.#cover(step.path);
      case "clear":
        for (const path of this.#parts.keys()) this.#cover(path);
        return undefined;
      case "expire-at":
        return this.#setExpiry(step.untilMs);
      case "expire-after":
        return this.#setExpiry(this.#author.wallMs + step.ms);
      case "require":
      case "require-unchanged":
        return undefined;
    }
  }

  /**
   * Exactly what is replaced: to say more, of what others have replaced, would take that away from
   * an owner that has not heard of what came instead. Where nothing stays there is nothing else,
   * and all that was ever seen is said shortly.
   *
   * A mere removal takes a number too. Should the own disk have no room for it, the author knows by
   * that number that it lacks something, and does not count on from what was removed.
   */
  delta(): CausalRecord {
    const { context, dots } = this.#record;
    if (this.#covered.size === 0 && this.#minted.size === 0) return EMPTY_RECORD;
    const minted = [...this.#minted].sort(compareDots);
    const replaced = contextOf([...this.#covered, ...minted, this.#author]);
    const isAll = dots.every((dot) => this.#covered.has(dot));
    const resets = resetsForOtherActors(this.#record, [...this.#covered], this.#author);
    return new CausalRecord(isAll ? joinContexts(context, replaced) : replaced, minted, resets);
  }

  #put({ path, value, when }: Extract<MutationStep, { kind: "put" }>): undefined {
    const exists = this.#dotsAt(path).length > 0;
    if (when !== "always" && exists !== (when === "if-present")) return;
    this.#cover(path);
    this.#mint(path, REGISTER, registerPayload(this.#time, value));
    this.#time = timeAfter(this.#author.wallMs, this.#time);
  }

  #add({
    path,
    amount,
    isInteger,
  }: Extract<MutationStep, { kind: "add" }>): MutationError | undefined {
    if (path === "") this.#promoteValueTtl();
    const dots = this.#dotsAt(path);
    const parts = new CausalRecord(this.#record.context, dots, this.#record.resets);
    const text = siblingsOf(parts, this.#author.wallMs, path)[0];
    const before = text === undefined ? 0 : parseNumber(text.value);
    const after = (before ?? Number.NaN) + amount;
    const last = activeChain(parts, dots, this.#author);
    const { since, sum } = last === undefined ? { since: this.#n, sum: 0 } : decodeCount(last);
    if (
      !Number.isFinite(after) ||
      !Number.isFinite(sum + amount) ||
      (isInteger && !isSafe(before!, after))
    ) {
      const detail = isInteger
        ? "the value is not an integer, or leaves the range of ±9007199254740991"
        : "the value is not a number, or leaves the range of numbers";
      return { code: "NOT_A_NUMBER", detail };
    }
    if (last !== undefined) this.#coverDot(path, last);
    this.#mint(path, COUNT, encodeCount({ since, sum: sum + amount }));
    return undefined;
  }

  #setExpiry(untilMs: number): undefined {
    this.#promoteValueTtl();
    this.#cover(TTL_PATH);
    const exists = [...this.#parts.values()].some((dots) => dots.length > 0);
    if (untilMs === 0 || !exists) return;
    this.#mint(TTL_PATH, KEY_TTL, ttlPayload(Math.min(untilMs, EXPIRY_MS_MAX)));
  }

  /** A value that expires by itself does so with its key from now on, and keeps its time. */
  #promoteValueTtl(): void {
    const texts = this.#dotsAt("").filter(({ kind }) => kind === EXPIRING);
    if (texts.length === 0) return;
    const untilMs = Math.max(...texts.map((dot) => expiryOf(dot)));
    for (const dot of texts) {
      this.#coverDot("", dot);
      const payload = registerPayload(registerTime(dot.payload), registerValue(dot));
      this.#mint("", REGISTER, payload);
    }
    if (this.#dotsAt(TTL_PATH).length > 0) return;
    this.#mint(TTL_PATH, KEY_TTL, ttlPayload(untilMs));
  }

  #mint(path: string, kind: number, payload: Uint8Array): void {
    const { high, low, epoch } = this.#author;
    const dot: Dot = { high, low, epoch, n: this.#n++, kind, path, payload };
    this.#minted.add(dot);
    this.#dotsAt(path).push(dot);
  }

  #cover(path: string): undefined {
    for (const dot of this.#dotsAt(path)) this.#markCovered(dot);
    this.#parts.delete(path);
  }

  #coverDot(path: string, dot: Dot): void {
    const dots = this.#dotsAt(path);
    dots.splice(dots.indexOf(dot), 1);
    this.#markCovered(dot);
  }

  #markCovered(dot: Dot): void {
    this.#covered.add(dot);
    this.#minted.delete(dot);
  }

  #dotsAt(path: string): Dot[] {
    let dots = this.#parts.get(path);
    if (dots === undefined) {
      dots = [];
      this.#parts.set(path, dots);
    }
    return dots;
  }
}

function isSafe(before: number, after: number): boolean {
  return Number.isSafeInteger(before) && Number.isSafeInteger(after);
}
