/**
 * S21: what has expired is not shown.
 *
 * A value that was put for a time names the moment of its end, once and for all owners: no later
 * than that time from when its coordinator took it, by that one's clock. A read whose coordinator
 * has met that moment, by its own clock, before the read began does not return it, whatever clocks
 * do afterwards.
 *
 * Where it holds: in every mode. A node that starts anew has met nothing yet, so a read is judged
 * only if its coordinator has not started since it began.
 */
import { EXPIRING, type CausalRecord } from "../../core/model/causality/record.ts";
import { expiryOf } from "../../core/model/causality/register.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { deltaOf, recordOf, valueOf } from "./stored-records.ts";

export function expiry(run: RunView): Checker {
  return new ExpiryChecker(run);
}

class ExpiryChecker extends BaseChecker {
  readonly id = "S21";
  readonly rule = "a read does not return what had expired for its coordinator when it began";
  /** By value, how long it was to live at most, and when it ends. */
  readonly #ttls: Map<string, number> = new Map();
  readonly #expiries: Map<string, number> = new Map();
  /** By read under way, what each node goes by when it begins. */
  readonly #wallTimes: Map<HistoryEntry, ReadonlyMap<NodeId, number>> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onPersist: (node, writes) => {
        for (const { row } of writes) this.#trackExpiries(node, recordOf(row)!);
      },
      // A disk may have no room for it: then it is kept by others, as something for that owner.
      onSend: (from, _to, message) => {
        if (message.kind === "write" || message.kind === "hint") {
          this.#trackExpiries(from, deltaOf(message.delta));
        }
      },
      onInvoke: (entry) => {
        if (entry.value !== undefined && entry.ttlMs > 0) this.#ttls.set(entry.value, entry.ttlMs);
        if (entry.operation !== "get" || this.#expiries.size === 0) return;
        this.#wallTimes.set(entry, new Map(run.nodes.map((node) => [node, run.wallMs(node)])));
      },
      onReply: (entry) => this.#onReply(entry),
      onRestart: (node) => {
        for (const [entry, wallTimes] of this.#wallTimes) {
          this.#wallTimes.set(entry, new Map([...wallTimes].filter(([each]) => each !== node)));
        }
      },
    });
  }

  #trackExpiries(node: NodeId, { dots }: CausalRecord): void {
    for (const dot of dots) {
      if (dot.kind !== EXPIRING) continue;
      const value = valueOf(dot);
      const expiresAt = expiryOf(dot);
      // A put that was tried twice may have left two dots: the later one counts.
      if (expiresAt <= (this.#expiries.get(value) ?? Number.NEGATIVE_INFINITY)) continue;
      this.#expiries.set(value, expiresAt);
      this.#checkExpiry(node, value, expiresAt);
    }
  }

  /** Who has it first is who took it. */
  #checkExpiry(node: NodeId, value: string, expiresAt: number): void {
    const ttlMs = this.#ttls.get(value);
    if (ttlMs === undefined) return;
    this.checked++;
    const remainingMs = expiresAt - this.run.wallMs(node);
    if (remainingMs <= ttlMs) return;
    this.violations.push(
      `${value}: put for ${ttlMs} ms,` +
        ` and ${node} lets it live for ${remainingMs} (${this.run.now} ms)`,
    );
  }

  #onReply(read: HistoryEntry): void {
    const wallTimes = this.#wallTimes.get(read);
    this.#wallTimes.delete(read);
    const coordinator = read.receipt?.coordinator;
    const wallMs = coordinator === undefined ? undefined : wallTimes?.get(coordinator);
    if (wallMs === undefined) return;
    this.checked++;
    for (const value of read.returned ?? []) {
      const expiresAt = this.#expiries.get(value);
      if (expiresAt === undefined || expiresAt > wallMs) continue;
      this.violations.push(
        `${read.key}: get ${read.sequence} at ${coordinator} returned ${value},` +
          ` which had expired ${wallMs - expiresAt} ms before (${this.run.now} ms)`,
      );
    }
  }
}
