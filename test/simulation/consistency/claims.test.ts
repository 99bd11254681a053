/** Transactions across partitions that contend for their keys, with default settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { VirtualTime } from "#src/app-sim/virtual-time.ts";
import { Store } from "#src/client/api/store.ts";
import { outsideCallback } from "#src/client/request/running-callback.ts";
import { Random } from "#src/core/base/random.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { slotOf } from "#src/core/model/ring/slot.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import type { LinearizableBucket, Transaction } from "#src/index.ts";
import { BulkService } from "../../support/simulator/queues/bulk-service.ts";
import { ClientProcess } from "../../support/simulator/queues/client-process.ts";
import { ProcessBackend } from "../../support/simulator/queues/process-backend.ts";

const slotOfName = (name: string): number => slotOf(keyOf("bank", name));
/** In the order of their slots. */
const SHARDED = Array.from({ length: 12 }, (_, at) => `a${at}`).sort(
  (one, other) => slotOfName(one) - slotOfName(other),
);
const TOGETHER = SHARDED.map((name) => `{t}${name}`);

type Accounts = LinearizableBucket<number>;
type Transfer = (accounts: Accounts, from: string, to: string) => Promise<unknown>;

async function start(names: readonly string[] = SHARDED) {
  const sim = new Simulation({ seed: 1, nodes: 3, disk: { syncMs: 4 } });
  const random = new Random(1);
  const [time, bulk] = [new VirtualTime(sim, random), new BulkService(sim)];
  /** `intercept` sees each request, and may delay it. */
  const connect = (intercept?: (request: ClientRequest, send: () => void) => void) => {
    const backend = new ProcessBackend(sim, bulk, new ClientProcess(sim, time, random), random);
    const submit = backend.submit.bind(backend);
    if (intercept !== undefined) {
      backend.submit = (request, done) => (intercept(request, () => submit(request, done)), 0);
    }
    return new Store({ backend, rows: backend, status: async () => [] }).bucket<number>("bank");
  };
  const finish = async <Result>(call: Promise<Result>): Promise<Result> => {
    let isSettled = false;
    void call.catch(() => {}).then(() => (isSettled = true));
    await time.run(10_000, () => isSettled);
    assert.ok(isSettled, "the call has not ended within 10 s");
    return call;
  };
  /** Repeats the calls for this long, and returns their latencies. */
  const repeat = async (ms: number, calls: (() => Promise<unknown>)[]): Promise<number[]> => {
    const [latencies, endsAt] = [[] as number[], sim.now + ms];
    const repeatOne = async (call: () => Promise<unknown>): Promise<void> => {
      for (let at = sim.now; at < endsAt; at = sim.now) {
        await call();
        latencies.push(sim.now - at);
      }
    };
    await Promise.all(calls.map(repeatOne));
    return latencies;
  };
  const transfersFrom = (hot: number, transfer: Transfer) =>
    Array.from({ length: 16 }, () => {
      const accounts = connect();
      const other = (): string => names[(hot + 1 + random.integer(11)) % 12]!;
      return () => transfer(accounts, names[hot]!, other());
    });
  await time.run(1_000);
  const first = connect();
  await finish(Promise.all(names.map((name) => first.put(name, 0))));
  return { sim, connect, finish, repeat, transfersFrom };
}

const inTransaction: Transfer = (accounts, from, to) =>
  accounts.transaction(async (tx) => {
    const [source, target] = await tx.getMany([from, to]);
    tx.put(from, source! - 1);
    tx.put(to, target! + 1);
  });
const inBatch: Transfer = (accounts, from, to) =>
  accounts.atomicBatch([
    { type: "add", key: from, amount: -1 },
    { type: "add", key: to, amount: 1 },
  ]);

test("claims: 16 clients that transfer from one account keep a fifth of their rate, and none starves", async () => {
  const counts: number[] = [];
  for (const names of [TOGETHER, SHARDED]) {
    const { finish, repeat, transfersFrom } = await start(names);
    const latencies = await finish(repeat(1_000, transfersFrom(0, inTransaction)));
    assert.ok(Math.max(...latencies) < 800, `a transfer took ${Math.max(...latencies)} ms`);
    counts.push(latencies.length);
  }
  assert.ok(counts[1]! >= counts[0]! / 5, counts.join(" and "));
});

for (const [subject, transfer, read, auditors] of [
  ["values beside transactions", inTransaction, SHARDED, 2],
  ["an absent key beside transactions", inTransaction, [...SHARDED, "absent"], 3],
  ["an absent key beside atomic batches", inBatch, [...SHARDED, "absent"], 1],
] as const) {
  test(`claims: an audit of ${subject} needs at most three runs, and no call takes 3 s`, async () => {
    const { connect, finish, repeat, transfersFrom } = await start();
    const audits = Array.from({ length: auditors }, () => {
      const accounts = connect();
      return async () => {
        let runs = 0;
        const balances = await accounts.transaction((tx) => (runs++, tx.getMany(read)));
        assert.ok(runs <= 3, `an audit needed ${runs} runs`);
        assert.equal(
          balances.reduce((sum: number, each) => sum + (each ?? 0), 0),
          0,
        );
      };
    });
    const [transfers, audited] = await finish(
      Promise.all([repeat(2_000, transfersFrom(0, transfer)), repeat(2_000, audits)]),
    );
    assert.ok(transfers.length >= 40, `only ${transfers.length} transfers ended`);
    assert.ok(Math.max(...transfers, ...audited) < 3_000);
  });
}

test("claims: a transaction that has only found values checks them without a hold", async () => {
  const { connect, finish } = await start();
  const checked: number[] = [];
  const accounts = connect(({ operation, body }, send) => {
    if (operation === "batch") checked.push(body.checks.length);
    send();
  });
  await finish(accounts.transaction((tx) => tx.getMany(SHARDED.slice(0, 3))));
  assert.deepEqual(checked.splice(0), [1, 1, 1]);
  const readers: ((tx: Transaction<number>) => Promise<unknown>)[] = [
    (tx) => tx.get("absent"),
    (tx) => tx.counter(SHARDED[5]!).value(),
    async (tx) => {
      for await (const _ of tx.range({ prefix: ["log"] }));
    },
    async (tx) => tx.put(SHARDED[0]!, (await tx.get(SHARDED[5]!))!),
  ];
  for (const read of readers) {
    await finish(
      accounts.transaction(async (tx) => [await tx.getMany(SHARDED.slice(0, 3)), await read(tx)]),
    );
    assert.equal(checked.splice(0).at(-1), 4);
  }
});

test("claims: a transaction runs again if one of the values that it checks apart has changed", async () => {
  const { connect, finish } = await start();
  const [one, other] = [SHARDED[0]!, SHARDED[7]!];
  for (const retries of [0, 5]) {
    const [accounts, writer] = [connect(), connect()];
    let [isHeld, written] = [true, Promise.resolve() as Promise<unknown>];
    // The transfer commits between the two gets of the first run.
    const reader = connect(({ operation, key }, send) => {
      if (operation !== "get" || key !== keyOf("bank", other) || !isHeld) return send();
      isHeld = false;
      written = outsideCallback(() => inTransaction(writer, one, other)).then(send);
    });
    const sum = reader.transaction(async (tx) => (await tx.get(one))! + (await tx.get(other))!, {
      retries,
    });
    if (retries === 0) await assert.rejects(finish(sum), { code: "CONFLICT" });
    else assert.equal(await finish(sum), 0);
    await written;
    assert.equal(await finish(accounts.get(other)), retries === 0 ? 1 : 2);
  }
});

test("claims: the turns of a rerun end with it, even in scopes that it no longer uses", async () => {
  const { sim, connect, finish } = await start();
  const [one, other, third] = SHARDED as [string, string, string];
  const writer = connect();
  const endings: Record<string, (tx: Transaction<number>) => unknown> = {
    "another scope": async (tx) => tx.put(third, (await tx.get(one))!),
    "one scope": (tx) => tx.put(third, 0),
    "an error": () => Promise.reject(new Error("gives up")),
  };
  for (const [name, ending] of Object.entries(endings)) {
    let runs = 0;
    const call = connect().transaction(async (tx) => {
      if (++runs > 1) return ending(tx);
      await tx.getMany([one, other]);
      await outsideCallback(() => writer.put(one, sim.now));
      return tx.put(other, 1);
    });
    await finish(call.catch((error: Error) => assert.equal(error.message, "gives up")));
    assert.equal(runs, 2, name);
    const calledAt = sim.now;
    await finish(Promise.all([writer.put(one, 0), writer.put(other, 0)]));
    assert.ok(sim.now - calledAt < 50, `after ${name}, puts took ${sim.now - calledAt} ms`);
  }
});

test("claims: a stale read is run again, although an item of an earlier part fails", async () => {
  const { connect, finish } = await start();
  const [text, flag, home] = SHARDED as [string, string, string];
  const writer = connect();
  let runs = 0;
  const addUnlessText = (isChanged: boolean) => async (tx: Transaction<number>) => {
    const isText = (await tx.get(flag)) === 1;
    if (++runs === 1 && isChanged) {
      await outsideCallback(() =>
        Promise.all([writer.put(flag, 1), writer.put(text, "a" as never)]),
      );
    }
    if (!isText || !isChanged) tx.counter(text).add(1);
    tx.put(home, runs);
  };
  await finish(connect().transaction(addUnlessText(true)));
  assert.equal(await finish(writer.get(home)), 2);
  await assert.rejects(finish(connect().transaction(addUnlessText(false))), {
    code: "NOT_A_NUMBER",
  });
  assert.equal(await finish(writer.get(home)), 2);
});
