/** Scales and restarts the pods of a StatefulSet that have several processes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { FakeKubernetes } from "../../support/fake-kubernetes.ts";
import { output } from "../../support/clusters/growing-cluster.ts";
import { freeBasePort } from "../../support/ports.ts";
import { INITIAL, PODS, startLoad, StatefulSet } from "../../long/cluster/statefulset.ts";

test("statefulset: pods of several processes scale and restart as whole nodes", async (context) => {
  const api = await FakeKubernetes.start("db");
  const base = await freeBasePort(3 * PODS);
  const native = Array.from({ length: PODS }, (_, ordinal) => base + 2 * ordinal);
  const http = Array.from({ length: PODS }, (_, ordinal) => base + 2 * PODS + ordinal);
  const set = new StatefulSet(api, [...native, ...http], 2);
  context.after(async () => {
    await set.end();
    api.stop();
  });
  api.replicas = 4;
  for (const ordinal of [0, 1, 2, 3]) set.start(ordinal);
  await set.expectMembers([...INITIAL, "db-3"]);
  const stopLoad = startLoad(await set.connect());
  context.after(stopLoad);

  await context.test("all processes hand over their data before the pod stops", async () => {
    api.replicas = 3;
    set.pod(3).kill("SIGTERM");
    await set.expectMembers(INITIAL);
    assert.equal(await set.pod(3).ended(), 0);
    api.replicas = 4;
    set.start(3);
    await set.expectMembers([...INITIAL, "db-3~2"]);
    assert.equal(set.pod(3).log.match(/^removed-data-deleted /gm)?.length, 2);
    assert.deepEqual((await stopLoad()).failures, []);
  });

  await context.test("a restart waits for other pods, and not for its own processes", async () => {
    await set.pod(0).stop("SIGKILL");
    set.pod(3).kill("SIGTERM");
    await output(set.pod(3), /db-3 waits for up to 30 min/);
    assert.doesNotMatch(set.pod(3).log, /^stopping /m);
    await Promise.all([1, 2].map((ordinal) => set.pod(ordinal).stop("SIGKILL")));
    assert.equal(await set.pod(3).ended(), 0);
  });
});
