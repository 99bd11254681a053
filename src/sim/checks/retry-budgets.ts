/**
 * B5: what is asked twice is bounded, whatever goes wrong.
 *
 *     hedges         at most `hedgeShare` of the reads, and for each life of a node 20 once
 *     repetitions    at most a tenth of what each client asks, and 100 once; and one of each call
 *                    whose node stopped
 *
 * The numbers stand here as they are promised: a checker that asked the product for its budget
 * would believe whatever it was told. A read counts wherever one may have begun, at a node that
 * was asked and at one that it was sent on to.
 *
 * Where it holds: always.
 */
import type { Checker, RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";

const HEDGE_BURST = 20;
const RETRY_RATIO = 0.1;
const RETRY_BURST = 100;

export function retryBudgets(run: RunView): Checker {
  return new RetryBudgetsChecker(run);
}

class RetryBudgetsChecker extends BaseChecker {
  readonly id = "B5";
  readonly rule = "hedges and repetitions are a small share of the requests, and so many once";
  #boots: number;
  #forwarded = 0;

  constructor(run: RunView) {
    super(run);
    this.#boots = run.nodes.length;
    this.observe({
      onRestart: () => void this.#boots++,
      onSend: (_from, _to, message) => {
        if (message.kind === "forward-request" && message.request.operation === "get") {
          this.#forwarded++;
        }
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    const reads = this.#forwarded + countAttempts(run.history.filter(isRead));
    const hedges = run.eventCount("hedge-sent");
    const hedgesMax = run.config.hedgeRatio * reads + HEDGE_BURST * this.#boots;
    this.checked = hedges;
    if (hedges > hedgesMax) {
      this.violations.push(`${hedges} hedges of ${reads} reads, above ${hedgesMax}`);
    }
    for (const [client, entries] of byClient(run.history)) {
      const retries = countAttempts(entries) - entries.length - countFailoverRetries(entries);
      this.checked += retries;
      const retriesMax = RETRY_RATIO * entries.length + RETRY_BURST;
      if (retries <= retriesMax) continue;
      this.violations.push(
        `${client} repeated ${retries} of ${entries.length}, above ${retriesMax}`,
      );
    }
  }
}

function byClient(history: readonly HistoryEntry[]): ReadonlyMap<string, readonly HistoryEntry[]> {
  const clients = new Map<string, HistoryEntry[]>();
  for (const entry of history) {
    const entries = clients.get(entry.client);
    if (entries === undefined) clients.set(entry.client, [entry]);
    else entries.push(entry);
  }
  return clients;
}

function isRead({ operation }: HistoryEntry): boolean {
  return operation === "get";
}

function countAttempts(entries: readonly HistoryEntry[]): number {
  return entries.reduce((sum, { attempts }) => sum + attempts.length, 0);
}

/** Calls that were repeated after a loss. */
function countFailoverRetries(entries: readonly HistoryEntry[]): number {
  return entries.filter(({ attempts }) =>
    attempts.slice(0, -1).some(({ wasDisconnected }) => wasDisconnected === true),
  ).length;
}
