/**
 * Checker `retry-budgets`: hedges and retries stay within their budgets under any faults.
 *
 *     hedges    at most `hedgeRatio` of the reads, plus a burst of 20 per boot of a node
 *     retries   at most 10% of each client's requests, plus a burst of 100, plus one for each call
 *               whose node stopped. Resends and renewals of a call ID do not count.
 *
 * The documented limits are repeated here because a checker that read them from the core would
 * share its bugs. A read counts on every node where it may have started: the node that received it
 * and any node that it was forwarded to. The write of an update counts too, because its coordinator
 * first reads the key from a quorum, and so does each delete in an atomic batch. A put may
 * also read first, which the history does not show. The number of different reads that the nodes
 * have sent to each other therefore counts instead if it is higher.
 *
 * Applies always.
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "../base-checker.ts";

const HEDGE_BURST = 20;
const RETRY_RATIO = 0.1;
const RETRY_BURST = 100;
/** The requests that start with a quorum read. */
const READING: ReadonlySet<string> = new Set(["get", "query", "mutate", "range"]);

export function retryBudgets(run: RunView): Checker {
  return new RetryBudgetsChecker(run);
}

class RetryBudgetsChecker extends BaseChecker {
  readonly id = "retry-budgets";
  readonly rule = "hedges and retries stay within a fraction of the requests plus a fixed burst";
  #boots: number;
  #forwarded = 0;
  readonly #sentReads: Set<string> = new Set();
  readonly #ranges: HistoryEntry[] = [];

  constructor(run: RunView) {
    super(run);
    this.#boots = run.nodes.length;
    this.observe({
      onRestart: () => {
        this.#boots++;
      },
      onRangeInvoke: (entry) => void this.#ranges.push(entry),
      onSend: (from, _to, message) => {
        if (message.kind === "read" || message.kind === "range-read") {
          this.#sentReads.add(`${from} ${message.id}`);
        }
        if (message.kind === "forward-request" && READING.has(message.request.operation)) {
          this.#forwarded++;
        }
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    const started = [...run.history.filter(isRead), ...run.commandRequests, ...this.#ranges];
    const reads = Math.max(this.#forwarded + countAttempts(started), this.#sentReads.size);
    const hedges = run.eventCount("hedge-sent");
    const hedgesMax = run.config.hedgeRatio * reads + HEDGE_BURST * this.#boots;
    this.checked = hedges;
    if (hedges > hedgesMax) {
      this.violations.push(`${hedges} hedges for ${reads} reads exceed the budget of ${hedgesMax}`);
    }
    // A get of the key of a command is not in the history, but shares its client's budget.
    const others = byClient(run.commandRequests);
    for (const [client, own] of byClient(run.history)) {
      const entries = [...own, ...(others.get(client) ?? [])];
      const requests = entries.length;
      const retries = entries.reduce((sum, entry) => sum + countRetries(entry), 0);
      this.checked += retries;
      const retriesMax = RETRY_RATIO * requests + RETRY_BURST;
      if (retries <= retriesMax) continue;
      this.violations.push(
        `${client}: ${retries} retries for ${requests} requests exceed the ` +
          `budget of ${retriesMax}`,
      );
    }
  }
}

function byClient(history: readonly HistoryEntry[]): ReadonlyMap<string, readonly HistoryEntry[]> {
  const clients = new Map<string, HistoryEntry[]>();
  for (const entry of history) {
    // The items of a batch are one request.
    if (entry.batch !== undefined && entry !== entry.batch[0]) continue;
    const entries = clients.get(entry.client);
    if (entries === undefined) clients.set(entry.client, [entry]);
    else entries.push(entry);
  }
  return clients;
}

function isRead({ operation, expectedValues, batch }: HistoryEntry): boolean {
  if (batch !== undefined) return operation === "delete";
  return operation === "get" || expectedValues !== undefined;
}

function countAttempts(entries: readonly HistoryEntry[]): number {
  return entries.reduce((sum, { attempts }) => sum + attempts.length, 0);
}

function countRetries({ attempts }: HistoryEntry): number {
  const causes = attempts.slice(0, -1).filter(({ failure }, at) => {
    return failure !== "STALE_CALL" && !attempts[at + 1]!.isResent;
  });
  return causes.length - Number(causes.some(({ wasDisconnected }) => wasDisconnected === true));
}
