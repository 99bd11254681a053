/** An acknowledged write does not take effect again, even if its first attempt runs late. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import { type KeyCommand, readAll, type Step } from "#src/sim/cluster/commands.ts";
import { Simulation } from "#src/sim/index.ts";

const key = "k";
const sortedSet = (step: Step): KeyCommand => {
  return { kind: "mutate", key, type: "sorted-set", steps: [step] };
};

const CASES: Readonly<Record<string, readonly [first: KeyCommand, opposite: KeyCommand]>> = {
  "a member that was added and removed": [
    sortedSet({ kind: "put", name: "ada", value: "1", when: "always" }),
    sortedSet({ kind: "remove", name: "ada" }),
  ],
  "a value that was put and deleted": [
    { kind: "put", key, value: "old" },
    { kind: "delete", key },
  ],
  "the delete of a key that was then put": [
    { kind: "delete", key },
    { kind: "put", key, value: "new" },
  ],
};

for (const [title, [first, opposite]] of Object.entries(CASES)) {
  test(`retries: a paused coordinator does not repeat ${title}`, () => {
    const sim = new Simulation({ seed: 1, nodes: 3 });
    const client = new CommandClient(sim, "linearizable");
    const [other, , paused] = sim.replicas(client.keyOf(key));
    const read = (): unknown => client.run(readAll(key), other!)?.reply?.parts;
    sim.runFor(300);
    sim.node(paused!).pause();
    const { status } = client.run(first, paused!)!;
    assert.equal(client.run(opposite, other!)?.status, "ok");
    const before = read();
    sim.node(paused!).resume();
    sim.runFor(10_000);
    assert.deepEqual(read(), before);
    assert.equal(status, "ok");
  });
}
