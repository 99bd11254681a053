/**
 * The state that every checker has: its observer, its violations and its counts of cases.
 *
 * A subclass checks the run while it happens with `observe`, at its end with `checkFinalState`, or
 * both. Hooks run in the order of registration, so a tracker that is declared as a field is up to
 * date when the hooks from the constructor run.
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";

type Hook = (...args: unknown[]) => void;

export abstract class BaseChecker implements Checker {
  abstract readonly id: string;
  abstract readonly rule: string;
  readonly observer: Observer = {};
  checked = 0;
  skipped = 0;
  protected readonly run: RunView;
  protected readonly violations: string[] = [];

  constructor(run: RunView) {
    this.run = run;
  }

  finish(run: RunView): readonly string[] {
    this.checkFinalState?.(run);
    return this.violations;
  }

  protected checkFinalState?(run: RunView): void;

  /** Counts a case that the invariant covers as checked or skipped, and returns `isChecked`. */
  protected counts(isChecked: boolean): boolean {
    if (isChecked) this.checked++;
    else this.skipped++;
    return isChecked;
  }

  /** Adds these hooks after the ones that are already registered. */
  protected observe(observer: Observer): void {
    const hooks = this.observer as Record<string, Hook | undefined>;
    for (const [name, hook] of Object.entries(observer) as [string, Hook][]) {
      const earlier = hooks[name];
      hooks[name] = earlier === undefined ? hook : chain(earlier, hook);
    }
  }

  /** Registers the hooks of a tracker and returns it. */
  protected track<Tracker extends { readonly observer: Observer }>(tracker: Tracker): Tracker {
    this.observe(tracker.observer);
    return tracker;
  }
}

function chain(first: Hook, second: Hook): Hook {
  return (...args) => {
    first(...args);
    second(...args);
  };
}
