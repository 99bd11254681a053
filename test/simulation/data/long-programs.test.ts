/** Programs that take many turns of the event loop, among the other requests of their keys. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { Deadline, type DeadlineTarget, DeadlineWheel } from "#src/core/base/deadlines.ts";
import { utf8Encode } from "#src/core/base/utf8.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import { type ClientRequest, clientRequest } from "#src/core/protocol/requests.ts";
import { OpenKeys } from "#src/core/plans/open-keys.ts";
import { PausedPlan } from "#src/core/plans/paused-plan.ts";
import { PlanQueues } from "#src/core/plans/plan-queues.ts";
import { PreparedKeys } from "#src/core/plans/prepare.ts";
import { ProgramPlan } from "#src/core/plans/program-plan.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import { encodeScript, hasWrites, outcomesOf } from "#src/sim/cluster/script.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { patchMethod } from "../../support/simulator/bugs/patch.ts";

type Bucket = "linearizable" | "strict";

/** A script with this many commands runs for about half a second. */
const LONG = 1_600;
/** A slice of the prepare then has 16 keys. */
const SMALL_SLICES = { collections: { sliceRows: 2 } };

function started(bucket: Bucket, nodes: number, options: Partial<SimulationOptions> = {}) {
  const network = { ...RELIABLE_NETWORK, inOrder: true };
  const buckets = { [bucket]: { group: bucket } };
  const sim = new Simulation({ seed: 7, nodes, network, buckets, ...options });
  sim.runFor(1_000);
  const client = sim.client("commands", { bypassThrottle: true });
  const key = keyIn(bucket, "any");
  const [first = "", second = ""] = sim.replicas(key);
  const send = (request: ClientRequest, node = first) => client.send(request, node, 0);
  const start = (requests: readonly ClientRequest[]) => {
    const fields = { value: encodeScript(requests, true), isOrdered: hasWrites(requests) };
    return send(clientRequest({ operation: "transaction", key: requests[0]!.key, ...fields }));
  };
  /** Returns the replies of the script. It calls `meanwhile` every 20 ms until then. */
  const run = (requests: readonly ClientRequest[], meanwhile?: (at: number) => void) => {
    const call = start(requests);
    for (let at = 0; !call.isDone; at++) {
      meanwhile?.(at);
      sim.runFor(20);
    }
    assert.ok(call.outcome?.kind === "result", JSON.stringify(call.outcome));
    return outcomesOf(call.outcome.result).map(({ reply }) => reply);
  };
  const get = (name: string) => clientRequest({ operation: "get", key: keyIn(bucket, name) });
  const put = (name: string, fields: Partial<ClientRequest> = {}) => {
    const plain = { operation: "put", key: keyIn(bucket, name), value: utf8Encode("v") } as const;
    return clientRequest({ ...plain, isOrdered: true, ...fields });
  };
  const listing = (from: string, to = RANGE_END): ClientRequest => {
    const body = { from, to, reverse: false, limit: 1_000 };
    return clientRequest({ operation: "range", key: keyIn(bucket, `list ${from}`), body });
  };
  run([put("any")]);
  return { sim, second, send, start, run, get, put, listing };
}

function times<Item>(count: number, item: (at: number) => Item): Item[] {
  return Array.from({ length: count }, (_, at) => item(at));
}

function countRuns(t: TestContext): () => number {
  const { mock } = t.mock.method(ProgramPlan.prototype, "endProgram");
  return () => mock.callCount();
}

for (const [bucket, nodes] of [
  ["linearizable", 3],
  ["linearizable", 5],
  ["strict", 3],
  ["strict", 5],
] as const) {
  const subject = `long programs, ${bucket}, ${nodes} nodes`;
  /** A Dynamo bucket lets other writes pass while it reads the keys of the first run. */
  const runsMax = bucket === "linearizable" ? 1 : 3;

  test(`${subject}: one commits while a key that it only reads keeps changing`, (t) => {
    const { sim, send, run, get, put } = started(bucket, nodes);
    const runs = countRuns(t);
    const puts: ReturnType<typeof send>[] = [];
    run([put("result"), ...times(LONG, () => get("hot"))], () => puts.push(send(put("hot"))));
    assert.ok(runs() <= runsMax);
    sim.runFor(1_000);
    assert.deepEqual(new Set(puts.map(({ outcome }) => outcome?.kind)), new Set(["stored"]));
  });

  for (const writer of ["puts", "scripts"]) {
    test(`${subject}: one commits while ${writer} keep adding keys to its listing`, () => {
      const { sim, send, start, run, get, put, listing } = started(bucket, nodes);
      const writes: ReturnType<typeof send>[] = [];
      const script = [listing("job", "joc"), put("result"), ...times(LONG, () => get("cold"))];
      run(script, (at) => {
        writes.push(writer === "puts" ? send(put(`job ${at}`)) : start([put(`job ${at}`)]));
      });
      sim.runFor(1_000);
      assert.equal((run([listing("job", "joc")])[0] as string[]).length, writes.length);
    });
  }

  test(`${subject}: no turn prepares or releases more than a slice of its keys`, (t) => {
    const { sim, run, get, put, listing } = started(bucket, nodes, SMALL_SLICES);
    const left = t.mock.method(PlanQueues.prototype, "leave");
    const sizes = { keys: 0, ranges: 0, addedRanges: 0 };
    t.after(
      patchMethod(PreparedKeys.prototype, "prepare", (original) => {
        return function (this: PreparedKeys, now, reads) {
          const { keys, listed = [] } = reads();
          sizes.keys = Math.max(sizes.keys, keys.length);
          sizes.addedRanges = Math.max(sizes.addedRanges, listed.length - sizes.ranges);
          sizes.ranges = Math.max(sizes.ranges, listed.length);
          return original.call(this, now, reads);
        };
      }),
    );
    const acquired = t.mock.method(OpenKeys.prototype, "acquire");
    const listings = times(10, (at) => listing(`${at}`, `${at}z`));
    run([...listings, ...times(100, (at) => (at % 2 ? put : get)(`k${at}`))]);
    assert.deepEqual(sizes, { keys: 16, ranges: 10, addedRanges: 4 });
    sim.runFor(1_000);
    assert.ok(left.mock.calls.every(({ arguments: [, , keys] }) => [...keys!].length <= 16));
    for (const { this: openKeys, arguments: args } of acquired.mock.calls) {
      assert.equal((openKeys as OpenKeys).has(args[0]), false);
    }
    assert.equal((run([listing("k", "l")])[0] as string[]).length, 50);
  });
}

test("long programs: one runs again if a key changes after its slice of the prepare", (t) => {
  const { second, send, run, get, put } = started("strict", 3, SMALL_SLICES);
  const { mock } = t.mock.method(PreparedKeys.prototype, "prepareLater");
  let change: ReturnType<typeof send> | undefined;
  const [reply] = run(
    times(1_000, (at) => get(`k${at}`)),
    () => {
      if (mock.callCount() > 0) change ??= send(put("k0", { isOrdered: false }), second);
    },
  );
  assert.equal(change?.outcome?.kind, "stored");
  assert.deepEqual(reply, utf8Encode("v"));
});

test("long programs: one commits while the keys that it reads expire one after the other", (t) => {
  const { sim, run, get, put } = started("linearizable", 3);
  run(times(LONG, (at) => put(`k${at}`, { ttlMs: 1_000 + 20 * at })));
  sim.runFor(1_000);
  const runs = countRuns(t);
  run([put("result"), ...times(LONG, (at) => get(`k${at}`))]);
  assert.equal(runs(), 2);
});

test("long programs: a write waits half a second for a caller that may only read", () => {
  const { sim, send, start, get, put, listing } = started("linearizable", 3);
  const script = start([listing("job", "joc"), ...times(2 * LONG, () => get("cold"))]);
  sim.runFor(50);
  const write = send(put("job"));
  sim.runFor(400);
  assert.equal(write.isDone, false);
  sim.runFor(100);
  assert.deepEqual([write.outcome?.kind, script.isDone], ["stored", false]);
});

for (const bucket of ["linearizable", "strict"] as const) {
  for (const writer of ["puts", "scripts"]) {
    test(`long programs, ${bucket}: those that may only read leave half of the ${writer}`, (t) => {
      const { sim, send, start, get, put } = started(bucket, 3);
      const nextWrite = () => (writer === "puts" ? send(put("hot")) : start([put("hot")]));
      const script = times(LONG * 0.6, () => get("hot"));
      let [write, read] = [nextWrite(), undefined as ReturnType<typeof start> | undefined];
      const writesIn = (ms: number, scripts?: unknown[]): number => {
        let count = 0;
        for (const end = sim.now + ms; sim.now < end; sim.runFor(10)) {
          if (write.isDone && write.outcome?.kind !== "failed") {
            [write, count] = [nextWrite(), count + 1];
          }
          if (scripts === undefined || read?.isDone === false) continue;
          if (read !== undefined) scripts.push(read.outcome?.kind);
          read = start(script);
        }
        return count;
      };
      const [alone, scripts] = [writesIn(500), [] as unknown[]];
      const { mock } = t.mock.method(ProgramPlan.prototype, "call");
      const beside = writesIn(3_000, scripts) / 6;
      assert.deepEqual(scripts.slice(0, 2), ["result", "result"]);
      const reads = mock.calls.filter(({ arguments: [, , , , mayWrite] }) => !mayWrite);
      const runs = reads.length / script.length;
      assert.ok(runs <= 3 * (scripts.length + 1), `${runs} runs`);
      assert.ok(beside >= alone / 2, `${beside} writes instead of ${alone}`);
    });
  }

  for (const key of ["first", "later"]) {
    test(`long programs, ${bucket}: readers delay no script of their ${key} key by a second`, () => {
      const { sim, start, run, get, put } = started(bucket, 3);
      const script = [get("first"), ...times(4 * LONG, () => get("later"))];
      const readers = times(3, () => (sim.runFor(100), start(script)));
      for (let count = 0; count < 10; count++) {
        const calledAt = sim.now;
        run([put(key)]);
        assert.ok(sim.now - calledAt < 600, `${sim.now - calledAt} ms`);
      }
      assert.ok(readers.every(({ isDone }) => !isDone));
    });
  }
}

test("long programs: readers of one key run together, and each keeps its writes waiting", (t) => {
  const { sim, start, get, put } = started("linearizable", 3);
  const runs = countRuns(t);
  const readers = [0.2, 0.8, 0.4].map((share) => start(times(LONG * share, () => get("hot"))));
  sim.runFor(20);
  const write = start([put("hot")]);
  sim.runFor(470);
  assert.ok([...readers, write].every(({ outcome }) => outcome?.kind === "result"));
  assert.equal(runs(), 4);
});

test("long programs: all readers of a key run again after a write that has passed them", () => {
  const { sim, start, run, get, put } = started("linearizable", 3);
  const script = [get("hot"), ...times(1.25 * LONG, () => get("cold"))];
  const readers = times(2, () => start(script));
  sim.runFor(520);
  run([put("hot")]);
  sim.runFor(3_000);
  for (const { outcome } of readers) {
    assert.ok(outcome?.kind === "result", JSON.stringify(outcome));
    assert.deepEqual(outcomesOf(outcome.result)[0]!.reply, utf8Encode("v"));
  }
});

test("long programs: one keeps its keys while its commit waits for a reader", () => {
  const { sim, send, start, get, put } = started("linearizable", 3);
  const write = start([get("hot"), put("result"), ...times(LONG / 2, () => get("cold"))]);
  sim.runFor(100);
  const change = send(put("hot"));
  start(times(2 * LONG, () => get("result")));
  sim.runFor(450);
  assert.deepEqual([write.isDone, change.isDone], [false, false]);
  sim.runFor(100);
  assert.deepEqual([write.outcome?.kind, change.outcome?.kind], ["result", "stored"]);
});

test("long programs: one runs again if its listing gains a key while it computes its commit", (t) => {
  const { sim, second, send, run, put, listing } = started("strict", 3, SMALL_SLICES);
  let change: ReturnType<typeof send> | undefined;
  // Slices take almost no virtual time otherwise.
  t.mock.method(
    DeadlineWheel.prototype,
    "deferSlice",
    function (this: DeadlineWheel, now: number, target: DeadlineTarget) {
      this.set(new Deadline(target), now + 1);
      if (!(target instanceof PausedPlan)) return;
      sim.after(0, () => (change ??= send(put("job", { isOrdered: false }), second)));
    },
  );
  const [keys] = run([listing("job", "joc"), ...times(100, (at) => put(`k${at}`))]);
  assert.deepEqual([change?.outcome?.kind, keys], ["stored", ["job"]]);
});
