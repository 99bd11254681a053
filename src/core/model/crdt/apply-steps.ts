/**
 * Turns the steps of a mutation into the delta of one row. The delta is then replicated like the
 * delta of a put.
 *
 *     record     f.name a1 "Ada"   f.age a2 36
 *     mutation   put f.name "Eve", add f.age 1
 *     delta      covers a1         f.name a3 "Eve"   f.age a4 {count 1}
 *
 * The delta covers exactly the dots that it replaces, so concurrent writes to other parts of the
 * key survive.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { addDecimals } from "../../base/decimal.ts";
import type { Actor } from "../causality/actor.ts";
import { contextOf, joinContexts } from "../causality/context.ts";
import {
  activeChain,
  decodeCount,
  encodeCount,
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
  MARKER,
  CausalRecord,
  REGISTER,
} from "../causality/record.ts";
import {
  EXPIRY_MS_MAX,
  ttlPayload,
  expiringPayload,
  expiryOf,
  isExpired,
  isDead,
  distinctPayload,
  nextTime,
  registerPayload,
  siblingsOf,
  withoutExpiry,
} from "../causality/register.ts";
import { exactStep, incrementError } from "./increment.ts";
import { keepingVersion } from "./key-version.ts";
import type { MutationStep } from "./mutation.ts";
import { effectiveExpiryOf } from "./query.ts";
import { type DataType, isMarker, markerPath } from "./data-type.ts";

/** A step without conditions on the key and without selections. See `plan-mutation.ts`. */
export type RowStep =
  | Extract<
      MutationStep,
      { kind: "put" | "add" | "remove" | "clear" | "replace" | "expire-at" | "expire-after" }
    >
  /** Replaces the header's markers with a new one. */
  | { readonly kind: "mark"; readonly dataType: DataType }
  | { readonly kind: "unmark" }
  /** The last step of the header in a renewal. */
  | { readonly kind: "keep-version" };

/** The actor that applies the mutation, the number of its next dot, and its wall-clock time. */
export interface MutationAuthor extends Actor {
  readonly n: number;
  readonly wallMs: number;
  /** The default TTL of the key's bucket. Only the author of a plan needs it. */
  readonly defaultTtlMs?: number | undefined;
}

export interface MutationError {
  readonly code: "WRONG_TYPE" | "NOT_A_NUMBER";
  readonly detail: string;
}

/** The path of the `KEY_TTL` dot. No data type uses this prefix. */
const TTL_PATH = "!";

/** Runs the steps in order and returns their delta, which is `EMPTY_RECORD` if nothing changes. */
export function applySteps(
  record: CausalRecord,
  steps: readonly RowStep[],
  author: MutationAuthor,
): CausalRecord | MutationError {
  const builder = new DeltaBuilder(record, author);
  for (const step of steps) {
    const problem = builder.apply(step);
    if (problem !== undefined) return problem;
  }
  const delta = builder.delta();
  return steps.at(-1)?.kind === "keep-version" ? keepingVersion(record, delta) : delta;
}

/**
 * Tracks the dots at each path as steps are applied, and the dots covered and created so far. To
 * cover a dot is to put it in the delta's context without keeping it live, so that the join removes
 * it.
 */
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

  apply(step: RowStep): MutationError | undefined {
    switch (step.kind) {
      case "put":
        return this.#put(step);
      case "add":
        return this.#add(step);
      case "remove":
        return this.#cover(step.path);
      case "clear":
        return this.#coverAll();
      case "replace":
        return this.#replace(step);
      case "expire-at":
        return this.#setExpiry(step.untilMs);
      case "expire-after":
        return this.#setExpiry(this.#author.wallMs + step.ms);
      case "mark":
        this.#coverMarkers();
        this.#mint(markerPath(step.dataType), MARKER, EMPTY_BYTES);
        return undefined;
      case "unmark":
        return this.#coverMarkers();
      case "keep-version":
        return undefined;
    }
  }

  /**
   * Returns the delta. Its context holds only the replaced and new dots. Including dots that other
   * writes replaced would delete those values on a replica that has not yet received their
   * replacements. If no existing dot survives, that cannot happen, and the delta carries the
   * record's whole context, which is more compact.
   *
   * A pure removal also consumes a dot number. If the author's disk is full and cannot store the
   * delta, the gap shows the author that it missed one of its own writes, so it does not continue a
   * counter chain that was removed.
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

  /**
   * The value carries its own expiry, like that of a put. A key TTL would also expire concurrent
   * values.
   */
  #replace({ value, ttlMs }: Extract<MutationStep, { kind: "replace" }>): undefined {
    const { wallMs } = this.#author;
    const currentMs = isDead(this.#record, wallMs)
      ? Infinity
      : effectiveExpiryOf(this.#record, wallMs);
    const untilMs = ttlMs === undefined ? currentMs : wallMs + ttlMs;
    this.#coverAll();
    const expires = untilMs !== Infinity;
    const payload = expires
      ? expiringPayload(this.#time, Math.min(untilMs, EXPIRY_MS_MAX), value)
      : registerPayload(this.#time, value);
    const origin = { ...this.#author, n: this.#n };
    this.#mint("", expires ? EXPIRING : REGISTER, distinctPayload(payload, origin));
    this.#time = timeAfter(wallMs, this.#time);
  }

  #add(step: Extract<MutationStep, { kind: "add" }>): MutationError | undefined {
    const { path } = step;
    if (path === "") this.#promoteValueTtl();
    const dots = this.#dotsAt(path);
    const parts = new CausalRecord(this.#record.context, dots, this.#record.resets);
    const exact = exactStep(siblingsOf(parts, this.#author.wallMs, path)[0]?.value, step, dots);
    if ("code" in exact) return exact;
    if (exact.kind === "put") return this.#put(exact);
    const last = activeChain(parts, dots, this.#author);
    const chain = last === undefined ? { since: this.#n, sum: 0 } : decodeCount(last);
    const sum = addDecimals(chain.sum, exact.amount);
    if (!Number.isFinite(Number(sum))) return incrementError("notFinite");
    if (last !== undefined) this.#coverDot(path, last);
    this.#mint(path, COUNT, encodeCount({ since: chain.since, sum }));
    return undefined;
  }

  #setExpiry(untilMs: number): undefined {
    this.#promoteValueTtl();
    this.#cover(TTL_PATH);
    const exists = [...this.#parts.values()].some((dots) => dots.length > 0);
    if (untilMs === 0 || !exists) return;
    this.#mint(TTL_PATH, KEY_TTL, ttlPayload(Math.min(untilMs, EXPIRY_MS_MAX)));
  }

  /**
   * Rewrites expiring values as plain registers with the same timestamps, and moves their expiry to
   * the key TTL unless the key already has one.
   */
  #promoteValueTtl(): void {
    const texts = this.#dotsAt("").filter(({ kind }) => kind === EXPIRING);
    if (texts.length === 0) return;
    const untilMs = Math.max(...texts.map((dot) => expiryOf(dot)));
    for (const dot of texts) {
      this.#coverDot("", dot);
      this.#mint("", REGISTER, withoutExpiry(dot.payload));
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

  #coverMarkers(): undefined {
    for (const path of this.#parts.keys()) if (isMarker(path)) this.#cover(path);
  }

  #coverAll(): undefined {
    for (const path of this.#parts.keys()) this.#cover(path);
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
