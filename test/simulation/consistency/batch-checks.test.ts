/** Transactions of the client API, and their batches with checks, under faults. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrammeError, json } from "gramme";
import { type Application, checkApplication } from "gramme/sim";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { SimulatedCommand, CommandEntry } from "#src/sim/cluster/commands.ts";
import { Simulation } from "#src/sim/index.ts";

const ORDER = '["ada","order"]';
const GET: SimulatedCommand = { kind: "get", key: ORDER };

function closeOrder(status: string): SimulatedCommand {
  const commands = [ORDER, `["ada","${status}"]`].map(
    (key) => ({ kind: "put", key, value: status }) as const,
  );
  return { kind: "batch", checks: [ORDER], commands };
}

/** Returns a cluster with an open order, which the client has read. */
function withOpenOrder(seed: number, nodes: number): { sim: Simulation; client: CommandClient } {
  const sim = new Simulation({ seed, nodes });
  const client = new CommandClient(sim, "linearizable");
  sim.runFor(2_000);
  client.run({ kind: "put", key: ORDER, value: "open" }, "n1");
  client.run(GET, "n2");
  return { sim, client };
}

test("batch checks: a ship and a cancel through any two nodes never both commit", () => {
  for (let seed = 0; seed < 25; seed++) {
    const { sim, client } = withOpenOrder(seed, 5);
    const ended: CommandEntry[] = [];
    client.send(closeOrder("shipped"), sim.nodes[seed % 5]!, {}, (entry) => ended.push(entry));
    client.send(closeOrder("canceled"), sim.nodes[Math.floor(seed / 5)]!, {}, (entry) =>
      ended.push(entry),
    );
    sim.runFor(2_000);
    const results = ended.map(({ status, reply }) => reply?.error ?? status);
    assert.deepEqual(results.toSorted(), ["CONFLICT", "ok"], `seed ${seed}`);
  }
});

test("batch checks: the next coordinator sees the commit of one that has crashed", () => {
  const { sim, client } = withOpenOrder(1, 3);
  const [first, second, third] = sim.replicas(client.keyOf(ORDER));
  sim.node(second!).stop();
  assert.equal(client.run(closeOrder("shipped"), first!)?.reply?.error, undefined);
  sim.node(first!).crash();
  sim.node(second!).restart();
  sim.runFor(200);
  assert.equal(client.run(closeOrder("canceled"), third!)?.reply?.error, "CONFLICT");
});

test("batch checks: in a network partition, the minority commits nothing", () => {
  const { sim, client } = withOpenOrder(1, 3);
  const [first, ...others] = sim.replicas(client.keyOf(ORDER));
  const partition = sim.network.partition([first!], others);
  sim.runFor(15_000);
  assert.equal(client.run(closeOrder("shipped"), others[1]!)?.status, "ok");
  // The client repeats the refused batch through the majority.
  assert.equal(client.run(closeOrder("canceled"), first!)?.reply?.error, "CONFLICT");
  partition.heal();
  sim.runFor(60_000);
  assert.deepEqual(client.run(GET, first!)?.reply?.values?.toSorted(), ["shipped"]);
});

test("transaction: through crashes and partitions, each one takes effect whole and at most once", async () => {
  let unknown = 0;
  const report = await checkApplication(
    {
      setup: () => ({ next: 0, confirmed: new Set<number>(), failed: new Set<number>() }),
      operations: {
        async record({ db, state }) {
          const id = state.next++;
          try {
            await db.bucket("b").transaction(async (tx) => {
              await tx.counter("{t}total").value();
              tx.counter("{t}total").add();
              tx.valueList("{t}log").push(id);
            });
            state.confirmed.add(id);
          } catch (error) {
            if (GrammeError.is(error, "OUTCOME_UNKNOWN")) unknown++;
            else state.failed.add(id);
            throw error;
          }
        },
      },
      async invariant({ db, state }) {
        const log = (await db.bucket("b").valueList("{t}log").values()) as number[];
        assert.equal(new Set(log).size, log.length, "a transaction was applied twice");
        assert.equal(await db.bucket("b").counter("{t}total").value(), log.length);
        for (const id of state.confirmed) assert.ok(log.includes(id), `${id} is lost`);
        for (const id of state.failed) {
          assert.ok(!log.includes(id), `${id} has failed, but is stored`);
        }
      },
    },
    { runs: 30 },
  );
  assert.ok(report.operations["record"]!.succeeded > 100);
  assert.ok(unknown > 0, "no response was lost");
});

test("transaction: an application moves money across slots, and its history shows the claims", async () => {
  const accounts = ["ada", "bob", "eve"];
  const application: Application = {
    operations: {
      async transfer({ db, random }) {
        const [from, to] = [random.pick(accounts), random.pick(accounts)];
        await db.bucket("bank", json<number>()).transaction(async (tx) => {
          tx.put(from, ((await tx.get(from)) ?? 0) - 1);
          tx.put(to, ((await tx.get(to)) ?? 0) + 1);
        });
      },
    },
    async invariant({ db }) {
      const bank = db.bucket("bank", json<number>());
      const balances = await bank.transaction((tx) => tx.getMany(accounts));
      return balances.reduce((sum: number, each = 0) => sum + each, 0) === 0;
    },
  };
  const report = await checkApplication(application, { runs: 4 });
  assert.ok(report.operations["transfer"]!.succeeded > 20);

  const conflicting: Application = {
    operations: {
      async write({ db }) {
        const bank = db.bucket("bank");
        let runs = 0;
        await bank.transaction(async (tx) => {
          await tx.get("ada");
          if (++runs === 1) await tx.outside(() => bank.put("ada", 1));
          tx.put("bob", 1);
        });
      },
    },
    invariant: async ({ db }) => !(await db.bucket("bank").has("bob")),
  };
  await assert.rejects(checkApplication(conflicting), /claims its turn at bank\/ada\n/);
});
