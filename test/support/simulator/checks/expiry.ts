/**
 * Checker `expiry`: reads do not return expired values.
 *
 * A value with a TTL has one expiry time for all replicas. It is at most the TTL after the
 * coordinator accepted the put, by that node's clock. If the clock of a read's coordinator reached
 * the expiry time before the read started, the read must not return the value.
 *
 * Values do not expire early either: no node removes them by a time that only the clocks of a
 * minority have reached.
 *
 * Applies in every Dynamo bucket. A read is not checked if the wall time of its coordinator can
 * have gone back during the read, because of a restart or a jump of its clock.
 */
import { EXPIRING, type CausalRecord } from "#src/core/model/causality/record.ts";
import { expiryOf } from "#src/core/model/causality/register.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { rowsOf } from "#src/core/protocol/messages.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { deltaOf, recordOf, valueOf } from "./storage/stored-records.ts";
import { CLOCK_TOLERANCE_MS } from "#src/core/base/wall-time.ts";

/** A reading is rounded each time that a node passes it on. */
const ROUNDING_MS = 10;

export function expiry(run: RunView): Checker {
  return new ExpiryChecker(run);
}

class ExpiryChecker extends BaseChecker {
  readonly id = "expiry";
  readonly rule = "a read returns no expired value, and the clocks of a minority expire nothing";
  /** The requested TTL of each value. `#expiries` holds the expiry times. */
  readonly #ttls: Map<string, number> = new Map();
  readonly #expiries: Map<string, number> = new Map();
  /** For each pending read, the wall time of each node when the read started. */
  readonly #wallTimes: Map<HistoryEntry, ReadonlyMap<NodeId, number>> = new Map();
  /** The smallest majority that the cluster has had. */
  #majority = Infinity;

  constructor(run: RunView) {
    super(run);
    this.observe({
      onPersist: (node, writes) => {
        for (const { row } of writes) this.#trackExpiries(node, recordOf(row)!);
      },
      // If the coordinator's disk is full, the value appears only in messages and hints.
      onSend: (from, _to, message) => {
        if (message.kind === "write" || message.kind === "hint") {
          for (const { delta } of rowsOf(message)) this.#trackExpiries(from, deltaOf(delta));
        }
      },
      onInvoke: (entry) => {
        if (entry.value !== undefined && entry.ttlMs > 0) this.#ttls.set(entry.value, entry.ttlMs);
        if (entry.operation !== "get" || this.#expiries.size === 0) return;
        this.#wallTimes.set(entry, new Map(run.nodes.map((node) => [node, run.wallMs(node)])));
      },
      onEvent: (node) => this.#checkTime(node),
      onReply: (entry) => this.#onReply(entry),
      onRestart: (node) => this.#excuse(node),
      onFault: (kind, node) => {
        if (kind === "clock-jump") this.#excuse(node!);
      },
    });
  }

  #checkTime(node: NodeId): void {
    const { run } = this;
    this.#majority = Math.min(this.#majority, Math.floor(run.layout.processCounts.size / 2) + 1);
    const ms = run.clocks(node).confirmedMs - CLOCK_TOLERANCE_MS - ROUNDING_MS;
    const reached = run.nodes.filter((each) => run.clocks(each).highestMs >= ms);
    if (reached.length >= this.#majority || this.violations.length > 0) return;
    this.violations.push(
      `${node} expires values by a time that only ${reached.length} of the clocks have reached ` +
        `(at ${run.now} ms)`,
    );
  }

  #excuse(node: NodeId): void {
    for (const [entry, wallTimes] of this.#wallTimes) {
      this.#wallTimes.set(entry, new Map([...wallTimes].filter(([each]) => each !== node)));
    }
  }

  #trackExpiries(node: NodeId, { dots }: CausalRecord): void {
    for (const dot of dots) {
      if (dot.kind !== EXPIRING) continue;
      const value = valueOf(dot);
      const expiresAt = expiryOf(dot);
      // A retried put may have two dots. The later expiry applies.
      if (expiresAt <= (this.#expiries.get(value) ?? Number.NEGATIVE_INFINITY)) continue;
      this.#expiries.set(value, expiresAt);
      this.#checkExpiry(node, value, expiresAt);
    }
  }

  /** Checks the expiry against the clock of the first node seen with the value, its coordinator. */
  #checkExpiry(node: NodeId, value: string, expiresAt: number): void {
    const ttlMs = this.#ttls.get(value);
    if (ttlMs === undefined) return;
    this.checked++;
    const remainingMs = expiresAt - this.run.latestWallMs(node);
    if (remainingMs <= ttlMs) return;
    this.violations.push(
      `${value}: the TTL is ${ttlMs} ms, but ${node} expires it in ${remainingMs} ms ` +
        `(at ${this.run.now} ms)`,
    );
  }

  #onReply(read: HistoryEntry): void {
    const wallTimes = this.#wallTimes.get(read);
    this.#wallTimes.delete(read);
    const coordinator = read.receipt?.coordinator;
    const startMs = coordinator === undefined ? undefined : wallTimes?.get(coordinator);
    if (wallTimes === undefined || coordinator === undefined) return;
    if (startMs === undefined) {
      this.skipped++;
      return;
    }
    // A node follows a clock that was set back only at its next timer.
    const wallMs = Math.min(startMs, this.run.wallMs(coordinator));
    this.checked++;
    for (const value of read.returned ?? []) {
      const expiresAt = this.#expiries.get(value);
      if (expiresAt === undefined || expiresAt > wallMs) continue;
      this.violations.push(
        `${read.key}: get ${read.sequence} at ${coordinator} returned ${value}, which ` +
          `had expired ${wallMs - expiresAt} ms earlier (at ${this.run.now} ms)`,
      );
    }
  }
}
