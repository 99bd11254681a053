/**
 * Shows that every step of a partition move is necessary. n3 hands over to n4 while a client
 * writes, and each shortcut leaves acknowledged writes that a quorum read could miss.
 *
 * Random runs rarely expose this, because hints and anti-entropy repair the data before it is read.
 * Here every write misses one old replica, and each partition is checked when its new replicas take
 * over.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Transfer } from "#src/core/cluster/rebalance/transfers/transfer.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import { Node } from "#src/core/node/node.ts";
import { writeAck } from "#src/core/protocol/messages.ts";
import { Simulation } from "#src/sim/index.ts";
import { INJECTED_BUGS } from "../../support/simulator/bugs/index.ts";
import { patchGetter, patchMethod, type Undo } from "../../support/simulator/bugs/patch.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

/** An extra fault besides lost messages: n3 dies before it is replaced, or n2 misses the change. */
type FaultScenario = "none" | "dead-leaver" | "unaware-owner";

interface Shortcut {
  readonly name: string;
  readonly provoke: FaultScenario;
  readonly inject: (sim: Simulation) => Undo;
}

const NEW_OWNERS = ["n1", "n2", "n4"] as NodeId[];

const SHORTCUTS: readonly Shortcut[] = [
  {
    name: "the new replica drops writes during the transfer",
    provoke: "none",
    inject: ({ network, nodes }) =>
      filters((node, from, message) => {
        if (message.kind !== "write") return message;
        if (node.layout.ownersOf(message.key).includes(node.id)) return message;
        network.send(nodes.indexOf(node.id), nodes.indexOf(from), writeAck(message.id));
        return undefined;
      }),
  },
  {
    name: "any two of the old and new replicas form a write quorum",
    provoke: "none",
    inject: INJECTED_BUGS.get("joint-quorum-ignored")!.apply,
  },
  {
    name: "the new replica copies only from a replica that stays",
    provoke: "none",
    inject: () =>
      patchMethod(
        Transfer.prototype,
        "advance",
        (advance) =>
          function (this: Transfer, now) {
            Object.assign(this.sources, { all: ["n1"] });
            advance.call(this, now);
          },
      ),
  },
  {
    name: "old replicas accept writes for the previous layout",
    provoke: "unaware-owner",
    inject: () =>
      filters(({ layout }, _from, message) => {
        if (message.kind !== "write") return message;
        const epoch = layout.epochOf(layout.partitioner.of(message.key));
        return { ...message, epoch: Math.max(epoch, message.epoch) };
      }),
  },
  {
    name: "a dead replica is replaced from only one of the remaining replicas",
    provoke: "dead-leaver",
    inject: () =>
      patchGetter(Transfer.prototype, "isComplete", function (this: Transfer) {
        return this.isReading && this.from.length > 0;
      }),
  },
];

for (const { name, provoke, inject } of SHORTCUTS) {
  test(`rebalance: acknowledged writes are missed when ${name}`, (t) => {
    for (let seed = 1; seed <= scaled(3); seed++) {
      assert.equal(missedWrites(seed, provoke), 0, `seed ${seed}, without the shortcut`);
      const missed = missedWrites(seed, provoke, inject);
      assert.ok(missed > 0, `seed ${seed}, with the shortcut`);
      t.diagnostic(`seed ${seed}: ${missed}`);
    }
  });
}

/** Counts the acknowledged writes that two of the new replicas lack once reads switch to them. */
function missedWrites(seed: number, provoke: FaultScenario, inject?: Shortcut["inject"]): number {
  const config = { hintBytesMax: 0 };
  const [rebalance, connections] = [{ downTimeoutMs: 500, transfersMax: 2 }, { timeoutMs: 100 }];
  const sim = new Simulation({ seed, nodes: 4, members: 3, config, rebalance, connections });
  const undos = [filters(lossy(provoke)), inject?.(sim)];
  try {
    sim.runFor(2_000);
    for (let i = 0; i < 100; i++) write(sim);
    if (provoke === "dead-leaver") sim.node("n3").crash();
    sim.changeMembers(NEW_OWNERS, "n1", () => {});
    assert.ok(sim.runUntil(() => isElected(sim.layout), { within: 10_000 }));
    if (provoke === "unaware-owner") sim.network.partition(["n2"], ["n4"]);
    const missed = new Set<string>();
    const isDone = (): boolean =>
      sim.keys.every((key) => sim.replicas(key).includes("n4" as NodeId));
    while (!isDone()) {
      assert.ok(sim.now < 30_000, sim.layoutBlockers);
      write(sim);
      for (const { key, status } of sim.history) {
        if (status !== "ok" || sim.replicas(key).includes("n3" as NodeId)) continue;
        if (NEW_OWNERS.filter((node) => sim.row(node, key)).length < 2) missed.add(key);
      }
    }
    return missed.size;
  } finally {
    for (const undo of undos.toReversed()) undo?.();
  }
}

/** Once the new voters are elected, the change can proceed without the vote of n2. */
function isElected({ voters, votersSince, epoch }: Layout): boolean {
  return voters.join() === NEW_OWNERS.join() && epoch > votersSince;
}

/** Writes a new key, alternating between n1 and n2 as the coordinator. */
function write(sim: Simulation): void {
  const { length } = sim.history;
  sim
    .client("c1", { node: `n${1 + (length % 2)}`, w: 2, bucket: "siblings" })
    .put(`k${length}`, `v${length}`);
  sim.runFor(10);
}

/** Returns the message that a node receives, or undefined to drop it. */
type MessageFilter = (node: Node, from: NodeId, message: Message) => Message | undefined;

/**
 * n1 and n2 miss each other's writes, n4 misses every third, and hints and anti-entropy are
 * dropped.
 */
function lossy(provoke: FaultScenario): MessageFilter {
  return ({ id }, _from, message) => {
    const { kind } = message;
    if (kind === "anti-entropy" || kind === "hint") return undefined;
    const isUnaware = id === "n2" && provoke === "unaware-owner";
    if (isUnaware && kind === "layout-response" && isElected(message.layout)) return undefined;
    if (kind !== "write" || id === "n3") return message;
    return id === "n4" && message.id % 3 !== 0 ? message : undefined;
  };
}

function filters(filter: MessageFilter): Undo {
  return patchMethod(
    Node.prototype,
    "receive",
    (receive) =>
      function (this: Node, now, from, message) {
        const received = filter(this, from, message);
        if (received !== undefined) receive.call(this, now, from, received);
      },
  );
}
