/**
 * The base of the state checkers of the commit log. They judge each disk write and message when it
 * happens, and name the rule of docs/internals/safety-rules.md that it breaks.
 */
import type { RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";
import { type LogListener, LogTracker } from "./log-tracker.ts";

/** The first violation causes many more. */
const VIOLATIONS_MAX = 5;

export abstract class LogChecker extends BaseChecker {
  protected readonly logs: LogTracker;

  constructor(run: RunView) {
    super(run);
    this.logs = this.track(LogTracker.of(run, this as LogListener)).tracker;
  }

  protected expect(holds: boolean, rule: string, partition: number, problem: () => string): void {
    this.checked++;
    if (holds || this.violations.length >= VIOLATIONS_MAX) return;
    this.violations.push(`${rule}, partition ${partition} at ${this.run.now} ms: ${problem()}`);
  }
}
