/** Scales real processes up and down like the pods of a StatefulSet, with TLS and under load. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { get } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, type Store, text } from "gramme/client";
import { nodeOf } from "#src/core/model/ring/node-id.ts";
import type { NodeStatus } from "#src/core/node/reports/status.ts";
import { Certificates } from "../../support/certificates.ts";
import { gramme, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { FakeKubernetes } from "../../support/fake-kubernetes.ts";
import { output } from "../../support/clusters/growing-cluster.ts";
import { at, freeBasePort, freePorts } from "../../support/ports.ts";

const PODS = 5;
const WITHIN_MS = 60_000;
const INITIAL = ["db-0", "db-1", "db-2"];

interface LayoutDocument {
  readonly nodes: readonly { readonly id: string }[];
  readonly epoch: number;
}

class StatefulSet {
  readonly #root: string = mkdtempSync(join(tmpdir(), "gramme-statefulset-"));
  readonly #certificates: Certificates = new Certificates();
  readonly #pods: Map<number, RunningProcess> = new Map();
  readonly #api: FakeKubernetes;
  /** The native addresses of all pods, followed by their HTTP addresses. */
  readonly #addresses: readonly string[];

  readonly #workers: number;

  constructor(api: FakeKubernetes, ports: readonly number[], workers = 1) {
    this.#workers = workers;
    this.#api = api;
    this.#addresses = ports.map(at);
  }

  start(ordinal: number): RunningProcess {
    const { cert, key, ca } = this.#certificates.make("node", `db-${ordinal}`);
    const args = [
      ["start", "--id", `db-${ordinal}`, "--listen", this.#addresses[ordinal]!],
      ["--http", this.#addresses[PODS + ordinal]!, "--data-dir", this.volume(ordinal)],
      ["--tls-cert", cert, "--tls-key", key, "--tls-ca", ca, ...SMALL_RESERVE, ...SMALL_RING],
      ["--bootstrap-expect", "3", "--seeds", this.#addresses.slice(0, PODS).join(",")],
      ["--workers", `${this.#workers}`],
      ["--statefulset", "db", "--service-account-dir", this.#api.serviceAccountDir],
    ];
    const pod = RunningProcess.watch(args.flat(), this.#api.env);
    this.#pods.set(ordinal, pod);
    return pod;
  }

  pod(ordinal: number): RunningProcess {
    return this.#pods.get(ordinal)!;
  }

  volume(ordinal: number): string {
    return join(this.#root, `db-${ordinal}`);
  }

  connect(): Promise<Store> {
    return connect(this.#addresses.slice(0, 3), { tls: this.#certificates.make("client", "app") });
  }

  get(ordinal: number, path: string): Promise<{ status: number; body: string }> {
    const url = `https://${this.#addresses[PODS + ordinal]}${path}`;
    return new Promise((resolve, reject) => {
      get(url, { ca: readFileSync(this.#certificates.ca) }, (response) => {
        let body = "";
        response.on("data", (chunk) => (body += chunk));
        response.on("end", () => resolve({ status: response.statusCode!, body }));
      }).on("error", reject);
    });
  }

  /** Waits until the cluster has exactly these members, and their pods are ready. */
  async expectMembers(ids: readonly string[]): Promise<void> {
    const check = async (): Promise<void> => {
      const { nodes } = JSON.parse((await this.get(0, "/v1/layout")).body) as LayoutDocument;
      assert.deepEqual(
        nodes.map(({ id }) => id),
        ids,
      );
      for (const [ordinal, id] of ids.entries()) {
        assert.equal((await this.get(ordinal, "/readyz")).status, 200);
        assert.equal(
          nodeOf((JSON.parse((await this.get(ordinal, "/v1/status")).body) as NodeStatus).id),
          id,
        );
      }
      // This fails while a layout change is in progress.
      assert.equal((await this.get(0, "/v1/safe-to-stop")).status, 200);
    };
    await eventually(`the members are ${ids.join(" ")}`, check, WITHIN_MS);
  }

  async expectAliveButUnready(ordinal: number): Promise<void> {
    assert.equal((await this.get(ordinal, "/healthz")).status, 200);
    assert.equal((await this.get(ordinal, "/readyz")).status, 503);
  }

  async end(): Promise<void> {
    await Promise.all([...this.#pods.values()].map((pod) => pod.stop("SIGKILL")));
    rmSync(this.#root, { recursive: true, force: true });
    this.#certificates.remove();
  }
}

/** Writes new keys and reads earlier ones. The result lists all failures. */
function startLoad(store: Store): () => Promise<{ keys: number; failures: readonly unknown[] }> {
  const bucket = store.bucket("load", text);
  const failures: unknown[] = [];
  const state = { keys: 0, isRunning: true };
  const done = (async () => {
    for (; state.isRunning; await sleep(40)) {
      try {
        await bucket.put(`k${state.keys}`, `v${state.keys}`);
        const earlier = Math.floor(Math.random() * ++state.keys);
        assert.equal(await bucket.get(`k${earlier}`), `v${earlier}`);
      } catch (error) {
        failures.push(error);
      }
    }
  })();
  return async () => {
    state.isRunning = false;
    await done;
    await store.close();
    return { keys: state.keys, failures };
  };
}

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

test("statefulset: pods with workers scale and restart as whole nodes", async (context) => {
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

  await context.test("all workers hand over their data before the pod stops", async () => {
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

  await context.test("a restart waits for other pods, and not for its own workers", async () => {
    await set.pod(0).stop("SIGKILL");
    set.pod(3).kill("SIGTERM");
    await output(set.pod(3), /db-3 waits for up to 30 min/);
    assert.doesNotMatch(set.pod(3).log, /^stopping /m);
    await Promise.all([1, 2].map((ordinal) => set.pod(ordinal).stop("SIGKILL")));
    assert.equal(await set.pod(3).ended(), 0);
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
