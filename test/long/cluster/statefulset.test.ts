/** Restarts real processes like the pods of a StatefulSet. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { text } from "gramme/client";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { gramme } from "../../support/clusters/cli.ts";
import { FakeKubernetes } from "../../support/fake-kubernetes.ts";
import { output } from "../../support/clusters/growing-cluster.ts";
import { freePorts } from "../../support/ports.ts";
import { INITIAL, PODS, StatefulSet } from "./statefulset.ts";

test("statefulset: a restart waits while the cluster needs the pod", async (context) => {
  const api = await FakeKubernetes.start("db");
  const set = new StatefulSet(api, await freePorts(2 * PODS));
  context.after(async () => {
    await set.end();
    api.stop();
  });
  /** Starts these pods, kills db-0, and terminates db-2 as a rollout does. */
  const blockRollout = async (ordinals: readonly number[]): Promise<void> => {
    [api.replicas, api.status] = [3, 200];
    for (const ordinal of ordinals) set.start(ordinal);
    await set.expectMembers(INITIAL);
    await set.pod(0).stop("SIGKILL");
    set.pod(2).kill("SIGTERM");
    await output(set.pod(2), /db-2 waits for up to 30 min .* db-0 is unreachable/);
  };

  await context.test("the pod serves clients until the missing one is back", async () => {
    await blockRollout([0, 1, 2]);
    await using store = await set.connect();
    await store.bucket("load", text).put("k", "v");
    const status = JSON.parse((await set.get(2, "/v1/status")).body) as NodeStatus;
    assert.equal(status.condition.isWaitingToStop, true);
    set.start(0);
    assert.equal(await set.pod(2).ended(), 0);
    assert.equal((await set.get(0, "/readyz")).status, 200);
  });

  await context.test("an uninstall ends the wait, although the API denies access", async () => {
    await blockRollout([2]);
    api.status = 401;
    assert.deepEqual(await Promise.all([set.pod(1).stop(), set.pod(2).ended()]), [0, 0]);
    assert.match(set.pod(1).stderr, /retrying for up to 2 s/);
    assert.match(set.pod(1).stderr, /db-1 stops without waiting, because db-2 is terminating too/);
  });

  await context.test("scaling to 0 ends the wait", async () => {
    await blockRollout([0, 1, 2]);
    api.replicas = 0;
    assert.equal(await set.pod(2).ended(), 0);
  });
});

test("statefulset: settings with which the cluster could not scale are rejected", async () => {
  const other = await gramme(["start", "--id", "n0", "--statefulset", "db"]);
  assert.equal(other.code, 2);
  assert.match(other.stderr, /n0 is not one of its pods/);
  const manual = await gramme(["start", "--id", "db-0", "--statefulset", "db"]);
  assert.equal(manual.code, 2);
  assert.match(manual.stderr, /add --bootstrap-expect/);
});
