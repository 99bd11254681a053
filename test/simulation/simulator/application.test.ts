import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as realSleep } from "node:timers/promises";
import { json, resolver, type Store } from "#src/client/index.ts";
import {
  type Application,
  ApplicationFailure,
  type ApplicationPlan,
  checkApplication,
  replayApplication,
} from "#src/app-sim/index.ts";

async function failureOf(result: Promise<unknown>): Promise<ApplicationFailure> {
  const error = await result.catch((thrown: unknown) => thrown);
  assert.ok(error instanceof ApplicationFailure, `expected a failure, got ${String(error)}`);
  return error;
}

/** Counts visits, and checks that no confirmed visit is lost. */
function visits(
  kind: "get and put" | "update" | "linearizable" | "counter",
): Application<{ confirmed: number }> {
  const merge = resolver<number>("max", (all) => Math.max(...all));
  const dynamo = (db: Store) => db.bucket("visits", json<number>(), { merge });
  const linearizable = (db: Store) => db.group("main").bucket("visits", json<number>());
  const bucketOf = kind === "linearizable" ? linearizable : dynamo;
  return {
    async setup({ db }) {
      // The first call declares the bucket.
      await bucketOf(db).get("home");
      return { confirmed: 0 };
    },
    operations: {
      async visit({ db, state, sleep }) {
        const next = (count = 0): number => count + 1;
        if (kind === "linearizable") await linearizable(db).update("home", next);
        else if (kind === "counter") await dynamo(db).counter("home").add();
        else if (kind === "update") await dynamo(db).update("home", next, { consistency: "one" });
        else await dynamo(db).put("home", next(await dynamo(db).get("home")), { asSibling: true });
        state.confirmed++;
        // Without a fault, all replicas have the update before its client reads again.
        if (kind === "update") await sleep(100);
      },
    },
    invariant: async ({ db, state }) => ((await bucketOf(db).get("home")) ?? 0) >= state.confirmed,
  };
}

test("checkApplication: shrinks a lost update to two operations, and the plan replays it", async () => {
  const { plan, message } = await failureOf(checkApplication(visits("get and put")));
  assert.equal(plan.steps.filter(({ kind }) => kind === "run").length, 2, message);
  assert.match(message, /^The invariant failed: it returned false\n/);
  assert.match(message, /runs visit on n\d, while c\d is still running/);
  const stored = JSON.parse(JSON.stringify(plan)) as ApplicationPlan;
  const replayed = await failureOf(replayApplication(visits("get and put"), stored));
  assert.deepEqual(replayed.message.split("\n").slice(3), message.split("\n").slice(3));
  assert.match(await replayApplication(visits("counter"), stored), /adds 1 to visits\/home/);
});

test("checkApplication: finds a bug that needs a fault", async () => {
  const { message } = await failureOf(checkApplication({ ...visits("update"), clients: ["c1"] }));
  assert.match(message, /A partition separates|crashes/);
});

for (const kind of ["linearizable", "counter"] as const) {
  test(`checkApplication: a correct application passes despite failed requests (${kind})`, async () => {
    const { operations } = await checkApplication(visits(kind), { runs: 10 });
    const { succeeded, failed } = operations["visit"]!;
    assert.ok(succeeded > failed && failed > 0, `${succeeded} succeeded, ${failed} failed`);
  });
}

test("checkApplication: an error in an operation is a failure, with the error as its cause", async () => {
  const { message, cause, plan } = await failureOf(
    checkApplication({
      operations: { list: ({ db }) => db.clear({ all: true }) },
      invariant: () => true,
    }),
  );
  assert.match(message, /^The operation list failed: .*a simulated store/);
  assert.ok(cause instanceof Error);
  assert.equal(plan.steps.length, 1);
});

test("checkApplication: timeouts, TTLs and sleep use virtual time", async () => {
  const app: Application = {
    operations: {
      async expire({ db, client, sleep, now }) {
        const startedAt = now();
        await db.batch([{ type: "put", key: client, value: 1 }], {
          ttlMs: 20_000,
          timeoutMs: 50,
        });
        await sleep(15_000);
        assert.ok(Math.abs((await db.ttl(client))! - 5_000) < 50);
        await sleep(6_000);
        assert.equal(await db.get(client), undefined);
        await db.memberSet("set").add("a");
        await db.fieldMap("map").set("f", 1);
        await Promise.all([db.memberSet("set").members(), db.fieldMap("map").entries()]);
        return Math.round((now() - startedAt) / 1_000);
      },
    },
    invariant: () => true,
  };
  const step = { kind: "run", client: "c1", operation: "expire", node: "n2", seed: 1 } as const;
  assert.deepEqual((await replayApplication(app, { seed: 1, steps: [step] })).split(/\n */), [
    "1. c1 runs expire on n2.",
    "writes default/c1: 1",
    "reads default/c1: it exists",
    "reads default/c1: no value",
    'adds "a" to default/set',
    'sets "f" in default/map to 1',
    'reads default/set: {"a"}',
    'reads default/map: {"f": 1}',
    "returns 21",
    "2. The invariant runs on n1.",
  ]);
});

test("checkApplication: an operation that never ends is a failure", async () => {
  const app: Application = {
    nodes: 2,
    operations: {
      async poll({ sleep }) {
        for (;;) await sleep(10_000);
      },
    },
    invariant: () => true,
  };
  const { message } = await failureOf(checkApplication(app, { steps: 2 }));
  assert.match(message, /^The operation poll failed: it did not end within 300 s/);
});

test("checkApplication: reports code that is not deterministic or waits for a real timer", async () => {
  const check = (operation: Application["operations"][string]): Promise<unknown> =>
    checkApplication({ operations: { operation }, invariant: () => true });
  await assert.rejects(
    check(({ db }) => db.put("k", Math.random())),
    {
      code: "INVALID_ARGUMENT",
      message: /not deterministic: two runs of seed 1 differ in "writes default\/k: 0\./,
    },
  );
  await assert.rejects(
    check(() => realSleep(60_000, undefined, { ref: false })),
    {
      code: "INVALID_ARGUMENT",
      message: /the operation operation waits for something outside the simulation/,
    },
  );
});

test("checkApplication: rejects invalid applications, options and plans", async () => {
  const app = visits("counter");
  const step = { kind: "run", client: "c1", operation: "renamed", node: "n1", seed: 1 } as const;
  for (const [call, message] of [
    [() => checkApplication({ ...app, operations: {} }), /operations/],
    [() => checkApplication({ ...app, invariant: undefined as never }), /invariant/],
    [() => checkApplication({ ...app, nodes: 1 }), /nodes/],
    [() => checkApplication({ ...app, clients: [] }), /clients/],
    [() => checkApplication(app, { runs: 0 }), /runs/],
    [() => checkApplication(app, { rums: 1 } as never), /rums/],
    [() => replayApplication(app, { seed: 1, steps: [step] }), /renamed/],
    [() => replayApplication(app, undefined as never), /seed and steps/],
  ] as const) {
    await assert.rejects(call, { code: "INVALID_ARGUMENT", message });
  }
});

test("replayApplication: finishes while fake timers are installed", async (t) => {
  t.mock.timers.enable({ apis: ["setImmediate", "setTimeout"] });
  const step = { kind: "run", client: "c1", operation: "visit", node: "n1", seed: 1 } as const;
  assert.match(await replayApplication(visits("counter"), { seed: 1, steps: [step] }), /adds 1/);
});
