/** Scales the pods of a StatefulSet up and down, with TLS and under load. */
import assert from "node:assert/strict";
import { existsSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { text } from "gramme/client";
import { eventually } from "../../support/eventually.ts";
import { FakeKubernetes } from "../../support/fake-kubernetes.ts";
import { output } from "../../support/clusters/growing-cluster.ts";
import { freePorts } from "../../support/ports.ts";
import { INITIAL, PODS, startLoad, StatefulSet } from "../../long/cluster/statefulset.ts";

test("statefulset: the cluster follows the replica count", async (context) => {
  const api = await FakeKubernetes.start("db");
  const set = new StatefulSet(api, await freePorts(2 * PODS));
  context.after(async () => {
    await set.end();
    api.stop();
  });
  api.replicas = 3;
  for (const ordinal of [0, 1, 2]) set.start(ordinal);
  await set.expectMembers(INITIAL);
  const stopLoad = startLoad(await set.connect());
  context.after(stopLoad);

  await context.test("new pods join", async () => {
    api.replicas = 5;
    for (const ordinal of [3, 4]) set.start(ordinal);
    await set.expectMembers([...INITIAL, "db-3", "db-4"]);
  });

  await context.test("a scale-down hands over the data of its pods first", async () => {
    api.status = 429;
    api.replicas = 3;
    for (const ordinal of [3, 4]) set.pod(ordinal).kill("SIGTERM");
    for (const ordinal of [3, 4]) await output(set.pod(ordinal), /needs the replica count/);
    api.status = 200;
    await output(set.pod(4), /db-4 is leaving the cluster/);
    await set.expectAliveButUnready(4);
    await set.expectMembers(INITIAL);
    for (const ordinal of [3, 4]) {
      assert.equal(await set.pod(ordinal).ended(), 0);
      assert.match(set.pod(ordinal).log, /db-\d was removed from cluster/m);
    }
  });

  await context.test("pods return with an old volume or an empty one", async () => {
    api.replicas = 5;
    rmSync(set.volume(4), { recursive: true });
    for (const ordinal of [3, 4]) set.start(ordinal);
    await set.expectMembers([...INITIAL, "db-3~2", "db-4~2"]);
    assert.match(set.pod(3).stderr, /the data that it handed over .* was deleted/);
    assert.ok(!existsSync(join(set.volume(3), "log.quarantine-1")));
  });

  const { keys, failures } = await stopLoad();
  assert.deepEqual(failures, []);

  await context.test(
    "a pod that only restarts stops at once, and is removed once it is surplus",
    async () => {
      assert.equal(await set.pod(4).stop(), 0);
      assert.doesNotMatch(set.pod(4).stderr, /is leaving|safe to stop/);
      api.replicas = 4;
      await set.expectMembers([...INITIAL, "db-3~2"]);
    },
  );

  await context.test("a low count, a denied request or a deletion removes no member", async () => {
    api.replicas = 2;
    await output(set.pod(0), /scaled to 2, which leaves too few members .* no member is removed/);
    api.status = 403;
    api.replicas = 3;
    await output(set.pod(0), /cannot read StatefulSet db .*status 403.* no member is removed/);
    api.deletionTimestamp = "2030-01-01T00:00:00Z";
    api.status = 200;
    await output(set.pod(0), /does not exist or is being deleted; no member is removed/);
    await set.expectMembers([...INITIAL, "db-3~2"]);
    for (const ordinal of [3, 2, 1, 0]) {
      assert.equal(await set.pod(ordinal).stop(), 0);
      assert.doesNotMatch(set.pod(ordinal).stderr, /safe to stop/);
    }
    api.replicas = 4;
    api.deletionTimestamp = undefined;
  });

  await context.test("a pod that was removed while down serves nothing, even alone", async () => {
    const pod = set.start(4);
    await output(pod, /must confirm that this node is still a member/);
    await set.expectAliveButUnready(4);
    assert.equal((await set.get(4, "/v1/kv/load/k0?r=1")).status, 503);
    for (const ordinal of [0, 1, 2, 3]) set.start(ordinal);
    await output(pod, /scaled to 4, so db-4 does not join/);
    await set.expectAliveButUnready(4);
    api.replicas = 5;
    await set.expectMembers([...INITIAL, "db-3~2", "db-4~3"]);
    assert.match(pod.stderr, /the data from before its removal was moved to/);
    assert.ok(existsSync(join(set.volume(4), "log.quarantine-1")));
  });

  await context.test("a pod that is needed again during its removal restarts", async () => {
    api.replicas = 4;
    await eventually("db-4 is being removed", () => set.expectAliveButUnready(4));
    api.replicas = 5;
    await set.expectMembers([...INITIAL, "db-3~2"]);
    assert.equal(await set.pod(4).ended(), 0);
  });

  await using store = await set.connect();
  const bucket = store.bucket("load", text);
  for (let key = 0; key < keys; key++) assert.equal(await bucket.get(`k${key}`), `v${key}`);

  await context.test("an uninstall ends a handover, although the API denies access", async () => {
    await Promise.all([0, 1, 2].map((ordinal) => set.pod(ordinal).stop("SIGKILL")));
    api.replicas = 3;
    set.pod(3).kill("SIGTERM");
    await output(set.pod(3), /db-3 is leaving the cluster/);
    api.status = 401;
    assert.equal(await set.pod(3).ended(), 0);
    assert.ok(!existsSync(join(set.volume(3), "handed-over-db-3~2")));
  });
});
