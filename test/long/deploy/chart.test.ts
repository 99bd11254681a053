/** Lints and renders the chart, and gives its settings to the real CLI. It needs no cluster. */
import assert from "node:assert/strict";
import { once } from "node:events";
import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { test, type TestContext } from "node:test";
import { connect } from "node:tls";
import { connect as connectClient } from "gramme";
import { parse, parseAllDocuments } from "yaml";
import { formatGrant, parseGrant, PERMISSIONS } from "#src/net/auth/grant.ts";
import { TokenFile } from "#src/net/auth/token-file.ts";
import { grammeJson, RunningProcess, SMALL_RING } from "../../support/clusters/cli.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";
import { helmProgram } from "../../support/programs.ts";
import { checkApplicationToken } from "./application.ts";
import { gramme, run } from "./command.ts";
import { type CertificateSpec, FakeIssuer } from "./fake-issuer.ts";

interface Container {
  readonly name: string;
  readonly envFrom?: readonly object[];
  readonly volumeMounts: readonly object[];
  readonly command: readonly string[];
  readonly args: readonly string[];
  readonly env: readonly {
    readonly name: string;
    readonly value?: string;
    readonly valueFrom?: { readonly fieldRef: { readonly fieldPath: string } };
  }[];
}

interface Manifest {
  readonly kind: string;
  readonly metadata: {
    readonly name: string;
    readonly generateName?: string;
    readonly labels: Readonly<Record<string, string>>;
    readonly annotations?: Readonly<Record<string, string>>;
  };
  readonly data: Readonly<Record<string, string>>;
  readonly spec: {
    readonly selector: object;
    readonly template: {
      readonly metadata: Manifest["metadata"];
      readonly spec: {
        readonly volumes: readonly object[];
        readonly containers: readonly Container[];
        readonly initContainers?: readonly Container[];
      };
    };
  };
}

const helm = helmProgram();
const CHART = "deploy/helm/gramme";
const ALL_FEATURES = "--values=test/long/deploy/fixtures/all-features.yaml";
const CERT_MANAGER =
  "--set=tls.enabled=true,tls.certManager.enabled=true,tls.certManager.issuerRef.name=private";
const POD_FIELDS: Readonly<Record<string, string>> = {
  "metadata.name": "gramme-4",
  "metadata.namespace": "shop",
};

function parseManifests(text: string): readonly Manifest[] {
  return parseAllDocuments(text).flatMap((document) => {
    assert.deepEqual(document.errors, []);
    return (document.toJS() as Manifest | null) ?? [];
  });
}

async function render(...args: string[]): Promise<readonly Manifest[]> {
  return parseManifests(await run(helm.path, ["template", "gramme", CHART, ...args]));
}

/**
 * Returns a function that renders an upgrade from the `installed` objects. Helm's `lookup` needs a
 * cluster, so a copy of the chart reads those objects from its values instead.
 */
function createUpgrader(
  t: TestContext,
): (installed: readonly object[], ...args: string[]) => Promise<readonly Manifest[]> {
  const copy = mkdtempSync(join(tmpdir(), "gramme-chart-"));
  t.after(() => rmSync(copy, { recursive: true }));
  cpSync(CHART, copy, { recursive: true });
  for (const name of ["_helpers.tpl", "secret.yaml", "validate.yaml"]) {
    const file = join(copy, "templates", name);
    const lookup = /lookup "\S+" ("\w+") \.Release\.Namespace \$name/g;
    writeFileSync(file, readFileSync(file, "utf8").replace(lookup, "dig $1 dict .Values.global"));
  }
  return async (installed, ...args) => {
    const global = Object.fromEntries(installed.map((each) => [(each as Manifest).kind, each]));
    const command = ["template", "gramme", copy, "--values=-", ...args];
    return parseManifests(await run(helm.path, command, { input: JSON.stringify({ global }) }));
  };
}

function find(manifests: readonly Manifest[], kind: string, name = "gramme"): Manifest {
  const found = manifests.find((each) => each.kind === kind && each.metadata.name === name);
  assert.ok(found, `there is no ${kind} ${name}`);
  return found;
}

/** A directory that takes the place of /etc/gramme, with the ConfigMap and the Secret mounted. */
class Mounts {
  readonly root: string = mkdtempSync(join(tmpdir(), "gramme-chart-"));
  readonly secret: Readonly<Record<string, string>>;

  constructor(t: TestContext, manifests: readonly Manifest[]) {
    t.after(() => rmSync(this.root, { recursive: true }));
    for (const folder of ["auth", "bin", "config", "tls"]) mkdirSync(join(this.root, folder));
    const encoded = Object.entries(find(manifests, "Secret", "gramme-auth").data);
    this.secret = Object.fromEntries(encoded.map(([key, value]) => [key, atob(value)]));
    for (const [key, value] of Object.entries(this.secret)) {
      writeFileSync(join(this.root, "auth", key), value);
    }
    for (const [key, value] of Object.entries(find(manifests, "ConfigMap").data)) {
      writeFileSync(join(this.root, "config", key), this.#relocate(value));
    }
    this.setCli(`exec "${process.execPath}" "${resolve("dist/bin/gramme.js")}" "$@"`);
  }

  /** Sets the shell script that containers find as `gramme`. */
  setCli(script: string): void {
    writeFileSync(join(this.root, "bin/gramme"), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  }

  /** Runs a command with the variables of a container, and expands `$(NAME)` like Kubernetes. */
  run(container: Container, command: readonly string[], exitCode = 0): Promise<string> {
    const env: Record<string, string> = { PATH: `${this.root}/bin:${process.env["PATH"]}` };
    const expand = (text: string): string => {
      return this.#relocate(text).replace(/\$\((\w+)\)/g, (all, name: string) => env[name] ?? all);
    };
    for (const { name, value, valueFrom } of container.env) {
      env[name] = expand(value ?? POD_FIELDS[valueFrom!.fieldRef.fieldPath] ?? "");
    }
    return run("env", command.map(expand), { env, exitCode });
  }

  #relocate(text: string): string {
    return text.replaceAll("/etc/gramme", this.root);
  }
}

test("chart: passes the linter", helm, async () => {
  await run(helm.path, ["lint", "--strict", CHART]);
  await run(helm.path, ["lint", "--strict", CHART, ALL_FEATURES]);
  await run(helm.path, ["lint", "--strict", CHART, CERT_MANAGER]);
});

test("chart: the plain manifests are current, and contain no credentials", helm, async () => {
  const stored = parseManifests(readFileSync("deploy/kubernetes/gramme.yaml", "utf8"));
  const rendered = await render("--values=deploy/kubernetes/values.yaml", "--skip-tests");
  assert.deepEqual(stored, rendered, "run npm run manifests");
  assert.ok(stored.every(({ kind }) => kind !== "Secret"));
});

test("chart: tokens travel only over TLS, unless the values opt out", helm, async () => {
  const allowsPlainTcp = async (...args: string[]): Promise<boolean> => {
    const config = find(await render(...args), "ConfigMap").data["gramme.yaml"]!;
    return config.includes("allowInsecure: true");
  };
  assert.equal(await allowsPlainTcp(), false);
  assert.equal(await allowsPlainTcp("--values=deploy/kubernetes/values.yaml"), false);
  assert.equal(await allowsPlainTcp("--set=tls.enabled=false"), true);
});

test("chart: a change of the replica count restarts no pod", helm, async () => {
  const before = find(await render(ALL_FEATURES), "StatefulSet").spec;
  const after = find(await render(ALL_FEATURES, "--set=replicaCount=3"), "StatefulSet").spec;
  assert.notDeepEqual(after, before);
  assert.deepEqual(after.template, before.template);
});

test("chart: a node accepts the generated tokens", helm, async (t) => {
  const { root, secret } = new Mounts(t, await render(ALL_FEATURES));
  const file = new TokenFile(join(root, "auth/tokens"));
  for (const [name, grants] of Object.entries({
    admin: ["admin", "read *", "write *"],
    metrics: ["monitor"],
    app: ["read *", "write *", "declare *", "group *"],
    reports: ["read carts/*"],
  })) {
    assert.deepEqual(file.find(secret[`${name}-token`]!)?.grants.map(formatGrant), grants);
  }
});

test("chart: the schema accepts the same grants as a node", () => {
  const schema = JSON.parse(readFileSync(`${CHART}/values.schema.json`, "utf8"));
  const pattern = new RegExp(
    schema.properties.auth.properties.tokens.additionalProperties.items.pattern,
  );
  const scopes = ["", " *", " a", " a*", " a/", " a/*", " a/b:7*", " a/*b*", " /*", " a b/*"];
  const long = [64, 65].flatMap((n) => ["", "*", "/*"].map((end) => ` ${"a".repeat(n)}${end}`));
  for (const permission of [...PERMISSIONS, "delete"]) {
    for (const scope of [...scopes, ...long]) {
      const grant = permission + scope;
      assert.equal(pattern.test(grant), !("problem" in parseGrant(grant)), grant);
    }
  }
});

test("chart: an upgrade revokes and rotates tokens, and keeps the others", helm, async (t) => {
  const installed = await render(ALL_FEATURES);
  const before = new Mounts(t, installed).secret;
  const old = [find(installed, "Secret", "gramme-auth")];
  const revoke = '--set-json=auth.tokens={"app":[],"reports":[]}';
  const rotate = "--set=auth.serials.metrics={2}";
  const { root, secret } = new Mounts(
    t,
    await createUpgrader(t)(old, ALL_FEATURES, revoke, rotate),
  );
  assert.deepEqual(Object.keys(secret).sort(), [
    "admin-token",
    "admin-token.1",
    "metrics-token",
    "metrics-token.2",
    "secret",
    "tokens",
  ]);
  const file = new TokenFile(join(root, "auth/tokens"));
  const names = ["admin", "metrics", "app", "reports"];
  assert.deepEqual(
    names.filter((name) => file.find(before[`${name}-token`]!) !== undefined),
    ["admin"],
  );
  assert.equal(file.find(secret["metrics-token"]!)?.name, "metrics");
});

test("chart: the token app runs an application, but changes no member", helm, async (t) => {
  const { root, secret } = new Mounts(t, await render());
  const cluster = (await freePorts(3)).map(at);
  const shared = ["--bootstrap-expect=3", `--seeds=${cluster.join()}`, ...SMALL_RING];
  const auth = [`--tokens=${root}/auth/tokens`, `--secret-file=${root}/auth/secret`];
  await Promise.all(
    cluster.map(async (listen, index) => {
      const own = [`--id=gramme-${index}`, `--listen=${listen}`];
      const node = await RunningProcess.start(["start", ...own, ...shared, ...auth]);
      t.after(() => node.stop());
    }),
  );
  const env = { GRAMME_NODE: cluster[0]!, GRAMME_TOKEN: secret["app-token"]! };
  await checkApplicationToken(
    (program) =>
      run(process.execPath, ["--input-type=module-typescript", "--eval", program], { env }),
    (args, exitCode) => gramme(args, { env, exitCode }),
  );
});

test("chart: the old and the new token overlap during a rotation", helm, async (t) => {
  const upgrade = createUpgrader(t);
  let manifests = await render();
  const { root, secret } = new Mounts(t, manifests);
  const [file, listen] = [join(root, "auth/tokens"), at((await freePorts(1))[0]!)];
  const node = await RunningProcess.start(["start", `--listen=${listen}`, `--tokens=${file}`]);
  t.after(() => node.stop());
  let reloads = 0;
  const rotate = async (serials: string): Promise<Mounts["secret"]> => {
    const installed = [find(manifests, "Secret", "gramme-auth")];
    manifests = await upgrade(installed, `--set=auth.serials.app={${serials}}`);
    const next = new Mounts(t, manifests);
    renameSync(join(next.root, "auth/tokens"), file);
    reloads++;
    await eventually("the reload", async () => {
      assert.equal(node.stderr.match(/its tokens: app was changed/g)?.length, reloads);
    });
    return next.secret;
  };
  await using old = await connectClient([listen], { token: secret["app-token"]! });
  const added = await rotate("1,2");
  assert.equal(added["app-token"], secret["app-token"]);
  await using next = await connectClient([listen], { token: added["app-token.2"]! });
  for (const client of [old, next]) await client.put("a", 1);
  assert.equal((await rotate("2,1"))["app-token"], added["app-token.2"]);
  for (const client of [old, next]) await client.put("a", 2);
  assert.equal((await rotate("2"))["app-token"], added["app-token.2"]);
  await assert.rejects(old.get("a"), { code: "FORBIDDEN" });
  assert.equal(await next.get("a"), 2);
});

test("chart: a stopped cluster cannot start with fewer pods than members", helm, async (t) => {
  const upgrade = createUpgrader(t);
  const scale = async (installed: object, count: number): Promise<Manifest> => {
    return find(await upgrade([installed], `--set=replicaCount=${count}`), "StatefulSet");
  };
  const three = find(await render(), "StatefulSet");
  // `kubectl scale` changes the count but not the annotation.
  const stopped = await scale(await scale({ ...three, spec: { replicas: 5 } }, 0), 0);
  await assert.rejects(scale(stopped, 3), /stopped with 5 members/);
  const five = await scale(stopped, 5);
  await assert.rejects(scale({ ...five, spec: { replicas: 2 } }, 3), /stopped with 5 members/);
  assert.deepEqual(await scale(five, 3), three);
});

test("chart: recovery flags reach one pod, and restart no pod", helm, async (t) => {
  const { spec } = find(await render(), "StatefulSet");
  const container = spec.template.spec.containers[0]!;
  const flags = ["--restored", "--discard-restored-data", "--skip-membership-check"];
  for (const [recovery, expected] of [
    [{ "gramme-4": flags }, ["start", ...flags]],
    [{ "gramme-3": ["--trust-restored-data"], "gramme-4": [] }, ["start"]],
  ] as const) {
    const values = `--set-json=recovery=${JSON.stringify(recovery)}`;
    const manifests = await render("--set=replicaCount=5", values);
    assert.deepEqual(find(manifests, "StatefulSet").spec.template, spec.template);
    const mounts = new Mounts(t, manifests);
    mounts.setCli('printf "%s\\n" "$@"');
    assert.deepEqual((await mounts.run(container, container.command)).split("\n"), expected);
  }
});

test("chart: merges gateway settings, and exposes the Redis Cluster port", helm, async () => {
  const manifests = await render(ALL_FEATURES);
  const { http, redis } = parse(find(manifests, "ConfigMap").data["gramme.yaml"]!);
  assert.deepEqual(http, { listen: "0.0.0.0:7480", shutdownDelayMs: "10 s" });
  assert.deepEqual([redis.listen, redis.cluster], ["0.0.0.0:6379", "0.0.0.0:6380"]);
  for (const kind of ["StatefulSet", "Service", "NetworkPolicy"]) {
    assert.match(JSON.stringify(find(manifests, kind)), /ort":(6380|"redis-cluster")/, kind);
  }
  assert.match(JSON.stringify(find(manifests, "StatefulSet")), /\["sleep","20"\]/);
});

test("chart: adds labels and annotations to every object, but to no selector", helm, async () => {
  const manifests = await render(ALL_FEATURES);
  const { selector, template } = find(manifests, "StatefulSet").spec;
  for (const { metadata } of [...manifests, template]) {
    assert.equal(metadata.labels["example.com/cost-center"], "42", metadata.name);
    assert.equal(metadata.annotations?.["example.com/owner"], "shop", metadata.name);
  }
  assert.equal(template.metadata.labels["example.com/tier"], "database");
  assert.equal(template.metadata.annotations?.["example.com/team"], "storage");
  assert.deepEqual(selector, find(await render(), "StatefulSet").spec.selector);
  for (const { kind, spec } of manifests) {
    if (kind === "StatefulSet") continue;
    assert.doesNotMatch(JSON.stringify({ ...spec, template: undefined }), /cost-center/, kind);
  }
});

test("chart: adds variables, volumes and sidecars to the pod of a node", helm, async (t) => {
  const manifests = await render(ALL_FEATURES);
  const { containers, volumes } = find(manifests, "StatefulSet").spec.template.spec;
  const [node, sidecar] = containers as [Container, Container];
  assert.deepEqual([node.name, sidecar.name], ["gramme", "agent"]);
  assert.deepEqual(node.envFrom, [{ configMapRef: { name: "tracing" } }]);
  assert.deepEqual(node.volumeMounts.at(-1), { name: "scratch", mountPath: "/scratch" });
  assert.deepEqual(volumes.at(-1), { name: "scratch", emptyDir: {} });
  const output = await new Mounts(t, manifests).run(node, ["gramme", "config", "print"]);
  assert.match(output, /^maxMemory +600 MiB +GRAMME_MAX_MEMORY$/m);
  assert.match(output, /^processes +2 /m);
});

test(
  "chart: persistence.engine selects the engine, which is RocksDB by default",
  helm,
  async () => {
    const engineOf = async (...args: string[]): Promise<string | undefined> => {
      const { env } = find(await render(...args), "StatefulSet").spec.template.spec.containers[0]!;
      return env.find(({ name }) => name === "GRAMME_ENGINE")?.value;
    };
    assert.equal(await engineOf(), "rocksdb");
    assert.equal(await engineOf("--set=persistence.engine=log"), "log");
  },
);

test("chart: opens a port for each process, and keeps their number", helm, async (t) => {
  const installed = await render("--set=processes=2,config.redis.cluster=0.0.0.0:6380");
  const ports = JSON.stringify(find(installed, "NetworkPolicy")).match(/(?<="port":)\d+/g)!;
  assert.deepEqual(ports.sort(), ["6379", "6380", "6381", "7400", "7401", "7480", "7490"]);
  const upgrade = createUpgrader(t);
  await upgrade([find(installed, "ConfigMap")], "--set=processes=2");
  await assert.rejects(upgrade([find(installed, "ConfigMap")]), /set it back to 2/);
});

test("chart: a node uses a certificate from cert-manager, and its renewal", helm, async (t) => {
  const values = "--set=cluster.name=shop,tls.ttl=2d,tls.hosts={db.example.com,10.0.0.5}";
  const manifests = await render(CERT_MANAGER, values);
  const pod = find(manifests, "StatefulSet").spec.template.spec;
  const spec = find(manifests, "Certificate").spec as unknown as CertificateSpec;
  assert.ok(pod.initContainers === undefined && manifests.every(({ kind }) => kind !== "Job"));
  assert.deepEqual(pod.volumes.at(-1), {
    name: "tls",
    secret: { secretName: spec.secretName, defaultMode: 0o440 },
  });
  assert.deepEqual([spec.duration, spec.ipAddresses], ["48h", ["127.0.0.1", "10.0.0.5"]]);

  const { root } = new Mounts(t, manifests);
  const issuer = await FakeIssuer.create(join(root, "tls"), spec);
  const first = await issuer.issue();
  const env = Object.fromEntries(
    pod.containers[0]!.env.filter(({ name }) => name.startsWith("GRAMME_TLS_")).map(
      ({ name, value }) => [name, value!.replace("/etc/gramme", root)],
    ),
  );
  const [native, http] = (await freePorts(2)) as [number, number];
  const flags = [
    "--id=gramme-31",
    "--cluster=shop",
    `--listen=${at(native)}`,
    `--http=${at(http)}`,
  ];
  const node = await RunningProcess.start(["start", ...flags], env);
  t.after(() => node.stop());
  const ca = readFileSync(env["GRAMME_TLS_CA"]!);
  const fingerprints = async (): Promise<readonly string[]> => {
    const sockets = [native, http].map((port) => connect(port, "127.0.0.1", { ca }));
    await Promise.all(sockets.map((socket) => once(socket, "secureConnect")));
    const found = sockets.map((socket) => socket.getPeerCertificate().fingerprint);
    for (const socket of sockets) socket.destroy();
    return found;
  };
  assert.deepEqual(await fingerprints(), [first, first]);
  const second = await issuer.issue();
  assert.deepEqual(await fingerprints(), [second, second]);
  // The CLI presents the same certificate as a client, and verifies the node's identity in it.
  await gramme(["put", "greeting", "hello", `--node=${at(native)}`], { env });
});

for (const [name, values] of Object.entries({
  "the defaults": [],
  "all features": [ALL_FEATURES],
  "no authentication": ["--set=auth.enabled=false,redis.enabled=false"],
  "optional TLS": ["--set=cluster.name=shop,tls.enabled=true,tls.optional=true"],
  "no TLS": ["--set=tls.enabled=false"],
  "a further region": [
    "--set=cluster.region=us,cluster.join={eu-gramme-0.example:7400},tls.existingSecret=eu-ca",
  ],
})) {
  test(`chart: a node accepts its settings with ${name}`, helm, async (t) => {
    const manifests = await render(...values);
    const mounts = new Mounts(t, manifests);
    const { containers, initContainers = [] } = find(manifests, "StatefulSet").spec.template.spec;
    for (const init of initContainers) {
      await gramme(["certs", "init", join(mounts.root, "ca"), "--cluster=shop"]);
      await mounts.run(init, [...init.command, ...init.args]);
      const files = readdirSync(join(mounts.root, "tls")).sort();
      assert.deepEqual(files, ["ca.crt", "node-gramme-4.crt", "node-gramme-4.key"]);
    }
    const output = await mounts.run(containers[0]!, ["gramme", "config", "check"]);
    assert.match(output, /^gramme-4 can start/);
  });
}

test("chart: the restore job restores what the continuous backup has archived", helm, async (t) => {
  const values =
    "--set=backup.enabled=true,backup.claimName=backups,backup.encryptionKeySecret=key";
  const restoreArgs = "--set=restore.enabled=true,restore.args={--exact,--bucket=default}";
  const manifests = await render(values, restoreArgs);
  const { root } = new Mounts(t, manifests);
  mkdirSync(join(root, "backup"));
  writeFileSync(join(root, "backup/key"), "ab".repeat(32));
  const cluster = await LocalCluster.start({ count: 1, settings: { partitions: 16 } });
  t.after(() => cluster.stop());
  const node = ["--node", cluster.addresses[0]!];
  const argsOf = ({ spec }: Manifest): string[] => {
    const { command, args } = spec.template.spec.containers[0]!;
    const relocate = (arg: string): string => arg.replace(/^\/etc\/gramme|^(?=\/backups)/, root);
    return [...command.slice(1), ...args.map(relocate), ...node];
  };
  const backup = await RunningProcess.start(argsOf(find(manifests, "Deployment", "gramme-backup")));
  t.after(() => backup.kill("SIGKILL"));
  await grammeJson(["put", "good", "1", ...node]);
  assert.equal(await backup.stop(), 0, backup.stderr);
  await grammeJson(["put", "bad", "1", ...node]);
  const job = manifests.find(({ metadata }) => metadata.generateName === "gramme-restore-")!;
  const { present, removed } = await grammeJson(argsOf(job));
  assert.deepEqual([present, removed], [1, 1]);
  assert.match(readFileSync(join(root, "backups/gramme/archive.json"), "utf8"), /keyCheck/);
  await assert.rejects(render(values, restoreArgs, "--is-upgrade"), /would repeat the restore/);
});

test("chart: a backup to S3 takes its credentials from a Secret", helm, async () => {
  const values = "backup.enabled=true,backup.s3.url=s3://backups/shop,backup.s3.existingSecret=s3";
  const { spec } = find(await render(`--set=${values}`), "Deployment", "gramme-backup");
  const { args, envFrom } = spec.template.spec.containers[0]!;
  assert.deepEqual([args[0], envFrom], ["s3://backups/shop", [{ secretRef: { name: "s3" } }]]);
  assert.doesNotMatch(JSON.stringify(spec), /persistentVolumeClaim/);
});

test("chart: a backup to S3 can use the role of a ServiceAccount", helm, async () => {
  const values = "backup.enabled=true,backup.s3.url=s3://b,backup.s3.serviceAccountName=role";
  const { spec } = find(await render(`--set=${values}`), "Deployment", "gramme-backup");
  assert.match(JSON.stringify(spec.template.spec), /"serviceAccountName":"role"/);
  assert.equal(spec.template.spec.containers[0]!.envFrom, undefined);
});

test("chart: includes the alerts and the dashboard", helm, async () => {
  const manifests = await render(ALL_FEATURES);
  const read = (file: string): string => readFileSync(`deploy/monitoring/${file}`, "utf8");
  const { groups } = find(manifests, "PrometheusRule").spec as unknown as { groups: unknown[] };
  assert.deepEqual({ groups: groups.slice(0, -1) }, parse(read("alerts.yaml")));
  assert.match(JSON.stringify(groups.at(-1)), /GrammeBackupMissing/);
  const { data } = find(manifests, "ConfigMap", "gramme-dashboard");
  assert.deepEqual(JSON.parse(data["gramme.json"]!), JSON.parse(read("dashboard.json")));
});

test("chart: rejects values that are invalid or would have no effect", helm, async () => {
  for (const [values, message] of [
    ["replicas=5", /replicas.* not allowed/],
    ["cluster.partitions=100", /partitions.* must be one of/],
    ["replicaCount=2", /each key needs 3 nodes/],
    ["config.dataDir=/data", /config.dataDir is managed by the chart/],
    ["auth.tokens.admin={admin}", /always exist/],
    ["auth.existingSecret=own,auth.tokens.ops={admin}", /has no effect/],
    ["auth.enabled=false,auth.tokens.ops={monitor}", /no effect with auth.enabled=false/],
    ["auth.tokens.shop={read carts}", /not match pattern/],
    ["auth.serials.shop={2}", /does not generate the token shop/],
    ["auth.existingSecret=own,auth.serials.app={2}", /does not generate the token app/],
    ["auth.serials.app={1,2,3}", /auth.serials.app/],
    ["config.http.listen=0.0.0.0:80", /config.http.listen is managed by the chart/],
    ["config.grpc.allowAnonymous=true", /config.grpc.allowAnonymous is managed by the chart/],
    ["redis.enabled=false,config.redis.cluster=0.0.0.0:6380", /requires redis.enabled/],
    ["recovery.gramme-1={--memory}", /must be one of/],
    ["recovery.shop-1={--restored}", /is not a pod of this release/],
    ["recovery.gramme-3={--restored}", /is not a pod of this release/],
    ["recovery.gramme-1={--trust-restored-data,--discard-restored-data}", /cannot both/],
    ["preStopSeconds=3600", /must exceed it/],
    ["tls.enabled=false,tls.optional=true", /require tls.enabled/],
    ["cluster.region=us,cluster.join={eu:7400}", /needs the CA of the first one/],
    ["auth.tokens.shop={read _consumers/orders/indexer*}", /auth.tokens.shop/],
    ["tls.enabled=true,tls.certManager.enabled=true", /require each other/],
    [`${CERT_MANAGER.slice("--set=".length)},replicaCount=33`, /names only 32 pods/],
    ["config.processes=2", /config.processes is managed by the chart/],
    ["podLabels.app\\.kubernetes\\.io/name=db", /selects its pods by the label/],
    ["extraEnv[0].name=GRAMME_DATA_DIR", /GRAMME_DATA_DIR is managed by the chart/],
    ["extraEnv[0].name=GRAMME_ENGINE", /GRAMME_ENGINE is managed by the chart/],
    ["config.storage.engine=log", /set persistence.engine instead/],
    ["persistence.engine=memory", /engine.* must be one of/],
    ["backup.enabled=true", /requires either backup.claimName/],
    ["restore.enabled=true", /requires either backup.claimName/],
    ["backup.s3.existingSecret=s3", /require backup.s3.url/],
    ["backup.retention=7days", /not match pattern/],
  ] as const) {
    // The message of the error starts with the command, which contains the values.
    await assert.rejects(render(`--set=${values}`), (error: Error) => {
      assert.match(error.message.slice(error.message.indexOf("\n")), message);
      return true;
    });
  }
});

test("image and Compose file: a node accepts their arguments", async () => {
  const [, command] = /^CMD (\[[^]*\])$/m.exec(readFileSync("deploy/Dockerfile", "utf8"))!;
  const [, ...imageArgs] = JSON.parse(command!.replaceAll("\\\n", "")) as string[];
  assert.match(await gramme(["config", "check", ...imageArgs]), /^n0 can start/);

  const compose = parse(readFileSync("deploy/compose.yaml", "utf8")) as {
    readonly "x-node": { readonly command: readonly string[] };
  };
  const [, ...composeArgs] = compose["x-node"].command;
  const env = { GRAMME_ID: "gramme-2" };
  assert.match(await gramme(["config", "check", ...composeArgs], { env }), /^gramme-2 can start/);
});

test("image: its variables select RocksDB, and allow a node with --memory", async (t) => {
  const lines = readFileSync("deploy/Dockerfile", "utf8").match(/(?<=^ENV ).*/gm)!;
  const pairs = lines.flatMap((line) => line.split(" ")).map((pair) => pair.split(/=(.*)/));
  const env = Object.fromEntries(pairs) as Record<string, string>;
  assert.equal(env["GRAMME_ENGINE"], "rocksdb");
  const [port] = await freePorts(1);
  const node = await RunningProcess.start(["start", "--memory", `--listen=${at(port!)}`], env);
  t.after(() => node.stop());
  assert.match(await gramme(["status", `--node=${at(port!)}`]), /1 of 1 nodes up/);
});
