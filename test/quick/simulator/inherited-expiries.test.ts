/**
 * Five checkers accept that a value is missing once its newer sibling has expired. Each of them
 * watches a correct cluster here, and is then shown a response that lacks such a value.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RANGE_END } from "#src/core/protocol/range.ts";
import type { Checker, CheckerFactory } from "#src/sim/cluster/checker.ts";
import type { Client } from "#src/sim/cluster/client.ts";
import { documentText } from "#src/sim/cluster/index-history.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";
import { Simulation } from "#src/sim/index.ts";
import { done } from "../../support/scenarios/answered.ts";
import { atomicBatches } from "../../support/simulator/checks/commands/atomic-batches.ts";
import { lostWrites } from "../../support/simulator/checks/lost-writes.ts";
import { ranges } from "../../support/simulator/checks/ranges.ts";
import { resurrection } from "../../support/simulator/checks/resurrection.ts";
import { indexQueries } from "../../support/simulator/checks/secondary-indexes.ts";

const TTL_MS = 2_000;
const KEY = '["p",1]';
const OLDER = documentText("older", 1, undefined);

/** Key `KEY` has the value `OLDER` of a batch, and a newer sibling with a TTL. */
class Siblings {
  readonly sim: Simulation = new Simulation({ seed: 1, nodes: 3 });
  readonly client: Client = this.sim.client("c", { bucket: "strict", node: "n1", w: "all" });
  readonly checker: Checker;
  /** The checker's hooks. A test replaces one of them to falsify what the checker sees. */
  readonly hooks: Observer;
  /** A context that covers only the older value. */
  readonly olderContext: Uint8Array;

  constructor(factory: CheckerFactory) {
    const { sim, client } = this;
    this.checker = factory(sim);
    const hooks = (this.hooks = { ...this.checker.observer });
    const forward = (name: string) => {
      return (...args: unknown[]) => void Reflect.apply(Reflect.get(hooks, name), hooks, args);
    };
    sim.observe(Object.fromEntries(Object.keys(hooks).map((name) => [name, forward(name)])));
    sim.runFor(500);
    const { context } = done(sim, client.put(KEY, "first"));
    const items = [
      { key: KEY, value: OLDER },
      { key: '["p",2]', value: "other" },
    ];
    done(sim, client.atomicBatch(items));
    this.olderContext = done(sim, client.get(KEY)).context;
    done(sim, client.put(KEY, "newer", { context, ttlMs: TTL_MS }));
  }

  getWithoutOlder(): void {
    this.hooks.onReply = (entry, ...rest) => {
      Object.assign(entry, { returned: entry.returned!.filter((value) => value !== OLDER) });
      this.checker.observer!.onReply!(entry, ...rest);
    };
    done(this.sim, this.client.get(KEY, { r: "all" }));
  }

  readPageWithoutOlder(): void {
    this.hooks.onRange = (entry, result) => {
      this.checker.observer!.onRange!(entry, { ...result!, entries: result!.entries.slice(-1) });
    };
    const query = { from: "", to: RANGE_END, reverse: false, limit: 10 };
    done(this.sim, this.client.range('["p"]', query));
  }

  queryWithoutOlder(): void {
    const selection = { bucket: "strict", field: "rank", start: 0, end: Infinity } as const;
    const result = { invokedAt: this.sim.now, reads: new Map(), pages: [] };
    this.hooks.onIndexQuery!({ ...selection, reverse: false, ...result });
  }

  /** The history says that the put had an empty context, so it does not explain the removal. */
  removeOlder(): void {
    const { entry } = done(this.sim, this.client.put(KEY, "last", { context: this.olderContext }));
    Object.defineProperty(entry, "inputContext", { value: [] });
  }

  /** Lets the newer value expire. A node learns the time from a request. */
  expire(): void {
    this.sim.runFor(TTL_MS);
    done(this.sim, this.client.get("another key"));
  }
}

const CHECKERS: Record<string, [CheckerFactory, miss: (run: Siblings) => void, RegExp]> = {
  "lost-writes": [lostWrites, (run) => run.removeOlder(), /older.* is missing/],
  resurrection: [resurrection, (run) => run.getWithoutOlder(), /older.* is stored at the end/],
  ranges: [ranges, (run) => run.readPageWithoutOlder(), /misses .*older/],
  "atomic-batches": [atomicBatches, (run) => run.readPageWithoutOlder(), /is partial in a range/],
  "index-queries": [indexQueries, (run) => run.queryWithoutOlder(), /has missed .*older/],
};

for (const [id, [factory, miss, violation]] of Object.entries(CHECKERS)) {
  test(`${id}: accepts that a value is missing after its newer sibling has expired`, () => {
    const run = new Siblings(factory);
    run.expire();
    miss(run);
    assert.deepEqual(run.checker.finish(run.sim), []);
  });

  test(`${id}: reports a value that is missing before its newer sibling expires`, () => {
    const run = new Siblings(factory);
    miss(run);
    run.expire();
    assert.match(run.checker.finish(run.sim).join("\n"), violation);
  });

  test(`${id}: one wrong clock does not explain a value that is missing`, () => {
    const run = new Siblings(factory);
    run.sim.node("n1").jumpClock(10 * TTL_MS);
    miss(run);
    assert.match(run.checker.finish(run.sim).join("\n"), violation);
  });
}
