/** Random requests to the only member of a cluster, from its own process and from others. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";
import { type OpenRequest } from "../../support/scenarios/log-calls.ts";
import {
  checkLinearizability,
  type RegisterEvent,
} from "../../support/simulator/checks/linearizability.ts";
import {
  NODE,
  oneMember,
  PLAIN_GET,
  POWER_CUT,
  putOf,
  valueOf,
} from "../../support/scenarios/one-member.ts";

test("one voter: both sorts of commit stay linearizable and atomic through power cuts", () => {
  for (let seed = 0; seed < scaled(40); seed++) {
    const cluster = oneMember({ seed, turnMsMax: seed % 2 });
    const { sim, node, key, local, send, newCall, batchOf, client, check } = cluster;
    const random = new Random(seed);
    const history: RegisterEvent[] = [{ kind: "write", value: "0", invokedAt: 0, completedAt: 0 }];
    let open: { request: OpenRequest; value: string | undefined; invokedAt: number }[] = [];
    const collect = (hasCrashed: boolean): void => {
      open = open.filter(({ request, value, invokedAt }) => {
        const isDone = request.token !== undefined;
        const times = { invokedAt, completedAt: isDone ? sim.now : undefined };
        if (!isDone && !hasCrashed) return true;
        if (value !== undefined) history.push({ kind: "write", value, ...times });
        else if (isDone) history.push({ kind: "read", value: String(valueOf(request)), ...times });
        return false;
      });
    };
    node.slowDisk(4);
    for (let step = 1; step <= 300; step++) {
      const [value, choice] = [`${step}`, random.integer(10)];
      const request =
        choice < 4
          ? send(NODE, "", PLAIN_GET, 0)
          : choice < 7
            ? local("", putOf(value), 0)
            : local(
                "",
                {
                  ...batchOf(value, "{0}a", "{0}b", "{0}c"),
                  ...(choice === 9 && { call: newCall() }),
                },
                0,
              );
      open.push({ request, value: choice < 4 ? undefined : value, invokedAt: sim.now });
      sim.runFor(random.integer(5));
      collect(step % 30 === 0);
      if (step % 30 !== 0) continue;
      node.crash(POWER_CUT);
      node.restart();
      sim.runFor(100);
      send(NODE, "", { operation: "get", key }, 100);
      const [one, other] = ["{0}b", "{0}c"].map((name) => {
        return valueOf(send(NODE, "", { ...PLAIN_GET, key: client.keyOf(name) }));
      });
      assert.equal(one, other, `seed ${seed}`);
    }
    assert.equal(checkLinearizability(history, 1_000_000), "linearizable", `seed ${seed}`);
    check();
  }
});
