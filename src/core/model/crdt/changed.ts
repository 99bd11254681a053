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
import { chainOf, countIn, countPayload, numberIn, resetsOfOthers } from "../causality/count.ts";
import type { HybridTime } from "../causality/hybrid-time.ts";
import { timeAfter } from "../causality/hybrid-time.ts";
import { LIFE_END_MAX, lifePayload } from "../causality/life.ts";
import type { Dot } from "../causality/record.ts";
import {
  compareDots,
  COUNT,
  EMPTY_RECORD,
  EXPIRING,
  LIFE,
  Record,
  REGISTER,
} from "../causality/record.ts";
import {
  expiryOf,
  isExpired,
  isOver,
  nextTime,
  registerPayload,
  registerTime,
  registerValue,
  siblingsOf,
} from "../causality/register.ts";
import { type Change, type Condition, pathsOf, type Step } from "./change.ts";
import { markOf, partsOf } from "./look.ts";
import { type Shape, shapeOf, shapeOfPath, wrongShape } from "./shape.ts";

/** Who makes the change, and from which dot on. */
export interface Author extends Actor {
  readonly n: number;
  readonly wallMs: number;
}

export interface Changed {
  readonly delta: Record;
  /** What there was of the parts that the change names. */
  readonly before: Record;
}

export interface Unchangeable {
  readonly code: "WRONG_TYPE" | "NOT_A_NUMBER";
  readonly detail: string;
}

/** Where a life is kept: no shape has this path. */
const LIFE_PATH = "!";

export function changedBy(
  record: Record,
  { shape, steps }: Change,
  author: Author,
): Changed | Unchangeable {
  const detail = wrongShape(record, shape, author.wallMs);
  if (detail !== undefined) return { code: "WRONG_TYPE", detail };
  const before = partsOf(record, pathsOf(steps), author.wallMs);
  const writing = new Writing(record, author);
  if (shape !== undefined) writing.coverHidden(shape);
  for (const step of steps) {
    if (step.kind === "only" && !isMet(step.when, record, author.wallMs)) break;
    if (step.kind === "still" && !bytesEqual(step.seen, markOf(before))) break;
    const problem = writing.take(step);
    if (problem !== undefined) return problem;
  }
  return { delta: writing.delta(), before };
}

function isMet(when: Condition, record: Record, wallMs: number): boolean {
  const isThere = shapeOf(record, wallMs) !== undefined;
  return when === "always" || isThere === (when === "if-present");
}

/** The parts as they are after each step, and what the steps have made of dots. */
class Writing {
  readonly #record: Record;
  readonly #author: Author;
  readonly #parts: Map<string, Dot[]> = new Map();
  readonly #covered: Set<Dot> = new Set();
  readonly #minted: Set<Dot> = new Set();
  #time: HybridTime;
  #n: number;

  constructor(record: Record, author: Author) {
    this.#record = record;
    this.#author = author;
    this.#n = author.n;
    this.#time = nextTime(record, author.wallMs);
    const isGone = isOver(record, author.wallMs);
    for (const dot of record.dots) {
      if (isGone || isExpired(dot, author.wallMs)) this.#covered.add(dot);
      else this.#at(dot.path).push(dot);
    }
  }

  /** What shows is of one shape: the others are written over. */
  coverHidden(shape: Shape): void {
    for (const path of this.#parts.keys()) {
      if (path !== LIFE_PATH && shapeOfPath(path) !== shape) this.#cover(path);
    }
  }

  take(step: Step): Unchangeable | undefined {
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
      case "live":
        return this.#live(step.untilMs);
      case "last":
        return this.#live(this.#author.wallMs + step.ms);
      case "only":
      case "still":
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
  delta(): Record {
    const { context, dots } = this.#record;
    if (this.#covered.size === 0 && this.#minted.size === 0) return EMPTY_RECORD;
    const minted = [...this.#minted].sort(compareDots);
    const replaced = contextOf([...this.#covered, ...minted, this.#author]);
    const isAll = dots.every((dot) => this.#covered.has(dot));
    const resets = resetsOfOthers(this.#record, [...this.#covered], this.#author);
    return new Record(isAll ? joinContexts(context, replaced) : replaced, minted, resets);
  }

  #put({ path, value, when }: Extract<Step, { kind: "put" }>): undefined {
    const isThere = this.#at(path).length > 0;
    if (when !== "always" && isThere !== (when === "if-present")) return;
    this.#cover(path);
    this.#mint(path, REGISTER, registerPayload(this.#time, value));
    this.#time = timeAfter(this.#author.wallMs, this.#time);
  }

  #add({ path, amount, isWhole }: Extract<Step, { kind: "add" }>): Unchangeable | undefined {
    if (path === "") this.#liveByKey();
    const dots = this.#at(path);
    const parts = new Record(this.#record.context, dots, this.#record.resets);
    const text = siblingsOf(parts, this.#author.wallMs, path)[0];
    const before = text === undefined ? 0 : numberIn(text.value);
    const after = (before ?? Number.NaN) + amount;
    const last = chainOf(parts, dots, this.#author);
    const { since, sum } = last === undefined ? { since: this.#n, sum: 0 } : countIn(last);
    if (
      !Number.isFinite(after) ||
      !Number.isFinite(sum + amount) ||
      (isWhole && !isSafe(before!, after))
    ) {
      const detail = isWhole
        ? "the value is not an integer, or leaves the range of ±9007199254740991"
        : "the value is not a number, or leaves the range of numbers";
      return { code: "NOT_A_NUMBER", detail };
    }
    if (last !== undefined) this.#coverDot(path, last);
    this.#mint(path, COUNT, countPayload({ since, sum: sum + amount }));
    return undefined;
  }

  #live(untilMs: number): undefined {
    this.#liveByKey();
    this.#cover(LIFE_PATH);
    const isThere = [...this.#parts.values()].some((dots) => dots.length > 0);
    if (untilMs === 0 || !isThere) return;
    this.#mint(LIFE_PATH, LIFE, lifePayload(Math.min(untilMs, LIFE_END_MAX)));
  }

  /** A value that expires by itself does so with its key from now on, and keeps its time. */
  #liveByKey(): void {
    const texts = this.#at("").filter(({ kind }) => kind === EXPIRING);
    if (texts.length === 0) return;
    const untilMs = Math.max(...texts.map((dot) => expiryOf(dot)));
    for (const dot of texts) {
      this.#coverDot("", dot);
      const payload = registerPayload(registerTime(dot.payload), registerValue(dot));
      this.#mint("", REGISTER, payload);
    }
    if (this.#at(LIFE_PATH).length > 0) return;
    this.#mint(LIFE_PATH, LIFE, lifePayload(untilMs));
  }

  #mint(path: string, kind: number, payload: Uint8Array): void {
    const { high, low, epoch } = this.#author;
    const dot: Dot = { high, low, epoch, n: this.#n++, kind, path, payload };
    this.#minted.add(dot);
    this.#at(path).push(dot);
  }

  #cover(path: string): undefined {
    for (const dot of this.#at(path)) this.#hide(dot);
    this.#parts.delete(path);
  }

  #coverDot(path: string, dot: Dot): void {
    const dots = this.#at(path);
    dots.splice(dots.indexOf(dot), 1);
    this.#hide(dot);
  }

  #hide(dot: Dot): void {
    this.#covered.add(dot);
    this.#minted.delete(dot);
  }

  #at(path: string): Dot[] {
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
