/** Tests the chart and the plain manifests in the cluster of the current kubectl context. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { checkApplicationToken } from "./application.ts";
import { gramme, run, step } from "./command.ts";
import { PodLoad } from "./load.ts";
import { Namespace, NODE_PODS, poll } from "./namespace.ts";

export interface Image {
  readonly repository: string;
  readonly tag: string;
}

const CHART = "deploy/helm/gramme";
/** A rollout would replace the next pod within 15 s of a successful readiness probe. */
const STALLED_ROLLOUT_MS = 45_000;
/** Stores keys whose index takes over 100 MB. A limit of 384Mi allows about 80 MB for it. */
const FILL_SCRIPT = `
  import { readFileSync } from "node:fs";
  import { connect } from "/opt/gramme/dist/bundle/client.js";
  const token = readFileSync(process.env.GRAMME_TOKEN_FILE, "utf8");
  const store = await connect(["127.0.0.1:7400"], { token, requestTimeoutMs: 60_000 });
  let count = 0;
  // A Dynamo write is not resent, and a node can fall silent on a busy machine.
  const put = (key) => store.put(key, 0).catch(() => store.put(key, 0));
  const fill = async () => {
    while (count < 100_000) await put(String(count++).padStart(1_000, "k"));
  };
  await Promise.all(Array.from({ length: 128 }, fill));
  await store.close();`;

export function testChart(
  name: string,
  image: Image,
  nextTag: string,
  allowUncachedDns: boolean,
): Promise<void> {
  return Namespace.with(name, async (namespace) => {
    await install(namespace, image, "--set=tls.enabled=false,auth.tokens.ops={monitor}");
    await withLoad(namespace, image, false, async (load) => {
      const dns = `DNS caching: ${await load.describeDns()}`;
      console.log(dns);
      const remedy = "enable it, or pass --allow-uncached-dns";
      assert.ok(allowUncachedDns || dns.startsWith("DNS caching: on"), `${dns}; ${remedy}`);
      await step("find no duplicate id in the logs", () => checkNoDuplicateId(namespace));
      await step("helm test", () => namespace.helm("test", "gramme"));
      await step("reject a client without a token", () => checkTokenIsRequired(namespace));
      await step("run an application with its token", () => testApplication(namespace));
      await load.scenario("rotate and revoke a token", () => testRotation(namespace));
      await testRestarts(namespace, load, { ...image, tag: nextTag });
      await testFailures(namespace, load);
      await testScaling(namespace, load);
      await testReplacement(namespace, load);
    });
  });
}

export function testTls(name: string, image: Image): Promise<void> {
  return Namespace.with(name, async (namespace) => {
    const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } };
    const claim = { apiVersion: "v1", kind: "PersistentVolumeClaim", spec };
    await namespace.apply(JSON.stringify({ ...claim, metadata: { name: "backups" } }));
    const backup = "backup.enabled=true,backup.claimName=backups";
    await install(namespace, image, `--set=${backup}`);
    await withLoad(namespace, image, true, async (load) => {
      await step("helm test", () => namespace.helm("test", "gramme"));
      // The new pod can join only if the upgrade has kept the CA.
      await load.scenario("scale from 3 to 4", async () => {
        await upgrade(namespace, "--set=replicaCount=4");
        await untilSettledWithoutCrash(namespace, 4);
      });
      await load.scenario("back up, and restore a copy of a bucket", async () => {
        await namespace.gramme("put", "--bucket=saved", "key", "value");
        await poll("the backup has the key", async () => {
          const verify = ["gramme", "verify", "/backups/gramme", "--bucket=saved"];
          const output = await namespace.kubectl("exec", "deploy/gramme-backup", "--", ...verify);
          assert.match(output, /^1 key,/m);
        });
        await runRestoreJob(namespace, "--bucket=saved,--as=copy");
        assert.match(await namespace.gramme("get", "--bucket=copy", "key"), /value/);
      });
    });
    await step("reject a start with fewer pods than members", async () => {
      await upgrade(namespace, "--set=replicaCount=0");
      await assert.rejects(upgrade(namespace, "--set=replicaCount=3"), /stopped with 4 members/);
    });
  });
}

/** Lowers the memory limit below what the stored rows need, and then raises it again. */
export function testMemoryLimit(name: string, image: Image): Promise<void> {
  return Namespace.with(name, async (namespace) => {
    // RocksDB would need far more keys to fill the memory.
    await install(namespace, image, "--set=tls.enabled=false,persistence.engine=log");
    await step("store 100,000 keys", async () => {
      await untilSettledWithoutCrash(namespace, 3);
      const node = ["node", "--input-type=module", "--eval", FILL_SCRIPT];
      await namespace.kubectl("exec", "gramme-0", "--container=gramme", "--", ...node);
    });
    const runningPods = async (): Promise<readonly string[]> => {
      const pods = (await namespace.pods()).map(({ metadata }) => metadata);
      return pods.filter((pod) => pod.deletionTimestamp === undefined).map(({ uid }) => uid);
    };
    const untouched = (await runningPods()).slice(0, 2);
    await withLoad(namespace, image, false, async (load) => {
      await load.scenario("lower the memory limit too far", async () => {
        await upgrade(namespace, "--set=resources.limits.memory=384Mi");
        await poll("gramme-2 runs with too little memory", async () => {
          const { memory } = await namespace.nodeStatus("gramme-2");
          assert.ok(memory.rowBytes > memory.rowBytesMax, JSON.stringify(memory));
        });
        await sleep(STALLED_ROLLOUT_MS);
        assert.deepEqual((await runningPods()).slice(0, 2), untouched, "the rollout has gone on");
        const containers = (await namespace.pods()).map(({ status }) => {
          const { ready, restartCount } = status.containerStatuses![0]!;
          return `${ready ? "ready" : "not ready"} after ${restartCount} restarts`;
        });
        const ready = "ready after 0 restarts";
        assert.deepEqual(containers, [ready, ready, `not ${ready}`]);
      });
      await load.scenario("raise it again", async () => {
        await upgrade(namespace, "--set=resources.limits.memory=1Gi");
        await namespace.kubectl("delete", "pod/gramme-2", "--ignore-not-found");
        await untilSettledWithoutCrash(namespace, 3);
        assert.deepEqual((await runningPods()).slice(0, 2), untouched);
      });
    });
  });
}

/** Follows the steps in docs/how-to/deploy-kubernetes.md. */
export function testManifests(name: string, { repository, tag }: Image): Promise<void> {
  return Namespace.with(name, async (namespace) => {
    const directory = mkdtempSync(join(tmpdir(), "gramme-deploy-"));
    try {
      const file = join(directory, "tokens");
      const grants = ["--allow=admin", "--allow=read *", "--allow=write *"];
      const token = await gramme(["tokens", "create", "admin", `--file=${file}`, ...grants]);
      const secret = randomBytes(32).toString("base64");
      const stringData = { secret, tokens: readFileSync(file, "utf8"), "admin-token": token };
      const metadata = { name: "gramme-auth" };
      const object = { apiVersion: "v1", kind: "Secret", metadata, stringData };
      await namespace.apply(JSON.stringify(object));
      const ca = join(directory, "ca");
      await gramme(["certs", "init", ca]);
      const files = ["ca.crt", "ca.key"].map((each) => `--from-file=${join(ca, each)}`);
      await namespace.kubectl("create", "secret", "generic", "gramme-ca", ...files);
    } finally {
      rmSync(directory, { recursive: true });
    }
    await step("apply the manifests", async () => {
      const manifests = readFileSync("deploy/kubernetes/gramme.yaml", "utf8");
      await namespace.apply(manifests.replaceAll("gramme:local", `${repository}:${tag}`));
      await untilSettledWithoutCrash(namespace, 3);
      await namespace.gramme("put", "greeting", "hello");
      assert.equal(await namespace.gramme("get", "greeting"), "hello");
    });
  });
}

async function readToken(namespace: Namespace, key: string): Promise<string> {
  const json = await namespace.kubectl("get", "secret/gramme-auth", "--output=jsonpath={.data}");
  return atob((JSON.parse(json) as Record<string, string>)[key]!);
}

/** Runs a command in a pod. The token is its input, so that no error message has it. */
function runWithToken(
  { name }: Namespace,
  pod: string,
  token: string,
  command: readonly string[],
  exitCode = 0,
): Promise<string> {
  const script = `read -r GRAMME_TOKEN; export GRAMME_TOKEN GRAMME_NODE=gramme:7400
    unset GRAMME_TOKEN_FILE; cd /opt/gramme && exec "$@"`;
  const exec = [`--namespace=${name}`, "exec", "--stdin", pod, "--", "sh", "-c", script, "sh"];
  return run("kubectl", [...exec, ...command], { input: `${token}\n`, exitCode });
}

async function testApplication(namespace: Namespace): Promise<void> {
  const token = await readToken(namespace, "app-token");
  const node = ["node", "--input-type=module-typescript", "--eval"];
  await checkApplicationToken(
    (program) => runWithToken(namespace, "load", token, [...node, program]),
    (args, exitCode) => runWithToken(namespace, "load", token, ["gramme", ...args], exitCode),
  );
}

/** Follows docs/how-to/deploy-kubernetes.md. */
async function testRotation(namespace: Namespace): Promise<void> {
  const script = `
    const headers = { authorization: "Bearer " + process.env.GRAMME_TOKEN };
    fetch("http://127.0.0.1:7480/v1/status", { headers }).then(({ status }) => {
      process.stdout.write(String(status), () => process.exit(0));
    });`;
  const assertStatus = async (token: string, status: string): Promise<void> => {
    for (const pod of ["gramme-0", "gramme-1", "gramme-2"]) {
      assert.equal(await runWithToken(namespace, pod, token, ["node", "--eval", script]), status);
    }
  };
  const old = await readToken(namespace, "ops-token");
  await upgrade(namespace, "--set=auth.serials.ops={1,2}");
  const next = await readToken(namespace, "ops-token.2");
  await poll("the new token is accepted", () => assertStatus(next, "200"));
  await upgrade(namespace, "--set=auth.serials.ops={2,1}");
  assert.ok((await readToken(namespace, "ops-token")) === next, "the Secret has the old token");
  for (const token of [old, next]) await assertStatus(token, "200");
  await upgrade(namespace, "--set=auth.serials.ops={2}");
  await poll("the old token is rejected", () => assertStatus(old, "401"));
  await assertStatus(next, "200");
  await upgrade(namespace, "--set-json=auth.tokens.ops=[]");
  await poll("the revoked token is rejected", () => assertStatus(next, "401"));
}

async function testRestarts(namespace: Namespace, load: PodLoad, next: Image): Promise<void> {
  await load.scenario("rolling restart", async () => {
    await namespace.kubectl("rollout", "restart", "statefulset/gramme");
    await untilSettledWithoutCrash(namespace, 3);
  });
  await load.scenario("upgrade to another image", async () => {
    const readSecret = (): Promise<string> => {
      return namespace.kubectl("get", "secret/gramme-auth", "--output=jsonpath={.data}");
    };
    const before = await readSecret();
    await upgrade(namespace, `--set-string=image.tag=${next.tag}`);
    await untilSettledWithoutCrash(namespace, 3);
    assert.ok((await readSecret()) === before, "the upgrade has changed the credentials");
    for (const { spec } of await namespace.pods()) {
      assert.equal(spec.containers[0]!.image, `${next.repository}:${next.tag}`);
    }
  });
}

async function testFailures(namespace: Namespace, load: PodLoad): Promise<void> {
  await load.scenario("delete a pod", async () => {
    await namespace.kubectl("delete", "pod/gramme-1");
    await untilSettledWithoutCrash(namespace, 3);
  });
  // This is the first pod, which must not bootstrap a second cluster with its empty volume.
  await load.scenario("delete a volume", async () => {
    const readClaimId = (): Promise<string> => {
      return namespace.kubectl("get", "pvc/data-gramme-0", "--output=jsonpath={.metadata.uid}");
    };
    const before = await readClaimId();
    const { keys, hints } = await namespace.nodeStatus("gramme-0");
    await namespace.kubectl("delete", "pvc/data-gramme-0", "--wait=false");
    await namespace.kubectl("delete", "pod/gramme-0");
    await untilSettledWithoutCrash(namespace, 3);
    assert.notEqual(await readClaimId(), before);
    // This must precede the report, because its quorum reads would repair an empty replica.
    const refilled = (await namespace.nodeStatus("gramme-0")).keys;
    assert.ok(refilled >= keys - hints, `gramme-0 has ${refilled} of its ${keys - hints} keys`);
  });
  await load.scenario("kill a pod", async () => {
    const address = await namespace.kubectl("get", "pod/gramme-2", "-o=jsonpath={.status.podIP}");
    await load.expectKill(address);
    await namespace.kubectl("delete", "pod/gramme-2", "--force", "--grace-period=0");
    // The new pod exits and restarts if the old process still holds the lock of the directory.
    await namespace.untilSettled(3);
    const { storage } = await namespace.nodeStatus("gramme-2");
    assert.equal(storage?.boot, "unclean", "gramme-2 was not killed");
  });
  await load.scenario("delete all pods", async () => {
    await load.duringOutage(() => namespace.kubectl("delete", "pods", NODE_PODS));
    await untilSettledWithoutCrash(namespace, 3);
  });
}

async function testScaling(namespace: Namespace, load: PodLoad): Promise<void> {
  await load.scenario("scale from 3 to 5", async () => {
    await upgrade(namespace, "--set=replicaCount=5");
    await untilSettledWithoutCrash(namespace, 5);
  });
  await load.scenario("scale from 5 to 3", async () => {
    await upgrade(namespace, "--set=replicaCount=3");
    await untilSettledWithoutCrash(namespace, 3);
  });
  await load.scenario("scale to 5 with one old and one empty volume", async () => {
    await namespace.kubectl("delete", "pvc/data-gramme-4");
    await namespace.kubectl("scale", "statefulset/gramme", "--replicas=5");
    await untilSettledWithoutCrash(namespace, 5);
  });
}

/** A quota keeps the StatefulSet from creating the pod again. */
async function testReplacement(namespace: Namespace, load: PodLoad): Promise<void> {
  await load.scenario("shorten the replacement time", async () => {
    await upgrade(namespace, "--set=replicaCount=5,config.replacement.afterMs=60000");
    await untilSettledWithoutCrash(namespace, 5);
  });
  await load.scenario("keep a pod away for longer than the replacement time", async () => {
    await namespace.kubectl("create", "quota", "no-new-pods", "--hard=pods=0");
    await namespace.kubectl("delete", "pod/gramme-2");
    await poll("the other nodes have replaced gramme-2", async () => {
      const json = await namespace.gramme("layout", "show", "--json");
      assert.ok((JSON.parse(json) as { removed: string[] }).removed.includes("gramme-2"));
    });
  });
  await load.scenario("let that pod return", async () => {
    await namespace.kubectl("delete", "quota", "no-new-pods");
    // The controller retries with a growing delay, unless its StatefulSet changes.
    await namespace.kubectl("annotate", "statefulset/gramme", "gramme-test/retry=now");
    await untilSettledWithoutCrash(namespace, 5);
    const { id, storage } = await namespace.nodeStatus("gramme-2");
    assert.deepEqual([id, storage?.quarantined.length], ["gramme-2~2", 1]);
  });
}

/** Does not wait for the pods, so that the load can start before the bootstrap has finished. */
async function install(namespace: Namespace, image: Image, ...args: string[]): Promise<void> {
  await namespace.helm(
    "install",
    "gramme",
    CHART,
    `--set-string=image.repository=${image.repository},image.tag=${image.tag}`,
    // Five nodes must fit on one small machine.
    "--set=resources.requests.cpu=100m,resources.requests.memory=256Mi,persistence.size=1Gi",
    ...args,
  );
}

/** Follows docs/how-to/deploy-kubernetes.md. */
async function runRestoreJob(namespace: Namespace, args: string): Promise<void> {
  const scope = `--namespace=${namespace.name}`;
  const values = await run("helm", [scope, "get", "values", "gramme", "--output=yaml"]);
  const only = "--show-only=templates/restore.yaml";
  const set = `--set=restore.enabled=true,restore.args={${args}}`;
  const template = [scope, "template", "gramme", CHART, "--values=-", only, set];
  const input = await run("helm", template, { input: values });
  const job = await run("kubectl", [scope, "create", "--filename=-", "--output=name"], { input });
  await namespace.kubectl("wait", job.trim(), "--for=condition=Complete", "--timeout=5m");
}

async function upgrade(namespace: Namespace, change: string): Promise<void> {
  await namespace.helm("upgrade", "gramme", CHART, "--reuse-values", change);
}

async function withLoad(
  namespace: Namespace,
  { repository, tag }: Image,
  hasTls: boolean,
  use: (load: PodLoad) => Promise<void>,
): Promise<void> {
  const load = await PodLoad.start(namespace, `${repository}:${tag}`, hasTls);
  try {
    await load.scenario("install", () => untilSettledWithoutCrash(namespace, 3));
    await use(load);
    load.assertNoProblems();
  } finally {
    load.stop();
  }
}

async function untilSettledWithoutCrash(namespace: Namespace, count: number): Promise<void> {
  await namespace.untilSettled(count);
  for (const { metadata, status } of await namespace.pods()) {
    assert.equal(status.containerStatuses?.[0]?.restartCount, 0, `${metadata.name} has restarted`);
  }
}

/** A new node reaches itself through the seeds, and must not report that as a second node. */
async function checkNoDuplicateId(namespace: Namespace): Promise<void> {
  for (const { metadata } of await namespace.pods()) {
    const log = await namespace.kubectl("logs", metadata.name, "--container=gramme");
    assert.match(log, /storage-opened/);
    assert.doesNotMatch(log, /SAME_NODE|two nodes have the id/);
  }
}

async function checkTokenIsRequired({ name }: Namespace): Promise<void> {
  const command = ["gramme", "get", "greeting", "--node=gramme:7400", "--json"];
  const args = [`--namespace=${name}`, "exec", "load", "--", ...command];
  assert.match(await run("kubectl", args, { exitCode: 2 }), /"code":"FORBIDDEN"/);
}
