/** Tests the settings and flags that no other test covers. */
import assert from "node:assert/strict";
import fs, { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { GrammeError, open, text } from "gramme";
import { createProgram } from "#src/cli/program.ts";
import { exitCodeOfError } from "#src/cli/shared/failure.ts";
import { FORMAT_MAX } from "#src/core/wire/format-version.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { FLAGS } from "../../../scripts/commands.ts";
import { Certificates } from "../../support/certificates.ts";
import { Dev, gramme } from "../../support/clusters/cli.ts";
import { until } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import { recordCommand, recordSettings } from "../../support/usage.ts";

const MIB = 1024 * 1024;

/** The paths of all commands that connect to a cluster, such as "layout plan". */
const CLUSTER_COMMANDS = [...FLAGS.keys()].filter((path) => {
  return FLAGS.get(path)!.some(({ long }) => long === "--token-file");
});
/** Arguments that get a command as far as its connection. Others get "x" for each required one. */
const ARGUMENTS: Readonly<Record<string, readonly string[]>> = {
  "atomic-batch": ["delete", "[1]"],
  batch: ["x", "x"],
  range: ["[1]"],
  import: ["-"],
  export: ["-"],
  "collection change": ["x", "set.add", "x"],
  "bucket set": ["x", "--ttl", "1s"],
  "bucket drop": ["x", "--yes"],
  "queue list": ["x", "--state", "dead"],
  "queue replay": ["x", "x"],
  "queue cancel": ["x", "x"],
  "hints drop": ["--target", "x"],
  "finalize-upgrade": ["--yes"],
  "layout maintenance": ["on"],
  backup: [join(tmpdir(), "gramme-never-made")],
};

/** Runs a command that must fail. It runs in this process, because there are dozens of them. */
async function failureOf(path: string, flags: readonly string[]): Promise<Error> {
  const names = path.split(" ");
  const program = await createProgram((name) => name === names[0]);
  const command = names.reduce((parent, name) => {
    return parent.commands.find((each) => each.name() === name)!;
  }, program);
  const required = command.registeredArguments.filter((each) => each.required).map(() => "x");
  const args = [...names, ...(ARGUMENTS[path] ?? required), ...flags];
  recordCommand(args);
  return program.parseAsync(args, { from: "user" }).then(
    () => assert.fail(`${path} succeeded`),
    (error: unknown) => error as Error,
  );
}

test("flags: request flags take effect with one of three replicas left", async () => {
  const dev = await Dev.start(["--memory"]);
  try {
    const run = async (args: string, input = '{"key":"new","text":"value"}'): Promise<string> => {
      const { code, stdout } = await dev.run(args.split(" "), { input });
      return `${code} ${stdout}`;
    };
    await run("put key value -w all");
    await run("bucket set two --kind dynamo");
    await run("bucket set kept --kind dynamo --conflicts siblings");
    await run("put key other --bucket two -w all");
    await Promise.all([dev.killNode("n1"), dev.killNode("n2")]);
    const { stderr } = dev.running;
    await until("the failures are reported", () => dev.running.stderr.length > stderr.length);
    const alone: readonly (readonly [
      command: string,
      done: RegExp,
      rejected: readonly string[],
    ])[] = [
      ["put new value -w 1", /^0/, ["-w 2", "--pw 2", "--session"]],
      ["batch new value -w 1", /^0/, ["--pw 2", "--session"]],
      ["import - -w 1", /^0/, ["-w 2", "--pw 2", "--session"]],
      [
        'atomic-batch delete ["a"] put ["a",1] v -r 1 -w 1',
        /^0/,
        ["-r 2", "-w 2", "--pr 2", "--pw 2", "--session"],
      ],
      ["get key -r 1", /^0 value/, ["-r 2", "--pr 2", "--session"]],
      ["delete new -r 1 -w 1", /^0/, ["-r 2", "-w 2", "--pr 2", "--pw 2", "--session"]],
    ];
    for (const [command, done, rejected] of alone) {
      assert.match(await run(command), done, command);
      const withDefaults = command.replaceAll(/ -[rw] 1/g, "");
      const failing = [withDefaults, ...rejected.map((flag) => `${command} ${flag}`)];
      const answers = await Promise.all(failing.map((each) => run(each)));
      for (const [each, answer] of answers.entries()) assert.match(answer, /^3/, failing[each]);
      assert.match(await run(`${withDefaults} --consistency one`), done, withDefaults);
    }
    assert.match(await run("get key --bucket two -r 1"), /^0 other/);
    assert.match(await run("delete key --bucket two -r 1 -w 1"), /^0/);
    assert.match(await run("get key --bucket two -r 1"), /^1/);
    assert.match(await run("import - --bucket two -w 1", '{"key":"key","text":"third"}'), /^0/);
    assert.match(await run("get key --bucket two -r 1"), /^0 third/);
    assert.match(await run("get key -r 1"), /^0 value/);

    // Two puts without a context create siblings. A delete with the context of the first leaves the
    // second.
    await run("put side one -b kept -w 1");
    const seen = JSON.parse((await run("get side -b kept -r 1 --json")).slice(2)) as {
      context: string;
    };
    await run("import - -b kept -w 1", '{"key":"side","text":"two"}');
    assert.match(await run("get side -b kept -r 1"), /^0 two\none/);
    assert.match(await run("get side -b kept -r 1 --raw"), /^0 two$/);
    assert.match(await run(`delete side -b kept -w 1 --context ${seen.context}`), /^0/);
    assert.match(await run("get side -b kept -r 1"), /^0 two\n$/);
  } finally {
    await dev.stop();
  }
});

test("flags: finalize-upgrade --json prints the format version of the cluster", async () => {
  const dev = await Dev.start(["--memory"]);
  try {
    assert.deepEqual(await dev.json(["finalize-upgrade", "--yes"]), { formatVersion: FORMAT_MAX });
  } finally {
    await dev.stop();
  }
});

test("flags: bench flags select the operation, quorums and target", async () => {
  const dev = await Dev.start(["--memory"]);
  const short = ["--duration", "1s", "--warm-up", "0s", "--keys", "10"];
  const failures = async (args: string): Promise<number> => {
    const flags = [...short, "--bucket", "default", "--value-bytes", "5000", ...args.split(" ")];
    const { stdout } = await dev.run(["bench", "--json", ...flags]);
    const result = JSON.parse(stdout) as { readonly failures: object };
    return Object.keys(result.failures).length;
  };
  try {
    // A Dynamo put has an unknown outcome if its node falls silent on a busy machine. That cannot
    // happen later, when the client has no other node to turn to.
    await failures("--operation put --timeout 20s");
    const { nodes } = (await dev.json(["status"])) as { nodes: { keys: number; bytes: number }[] };
    assert.ok(nodes[0]!.bytes >= 50_000 && nodes[0]!.keys < 20, "ten keys of 5,000 bytes");
    await Promise.all([dev.killNode("n1"), dev.killNode("n2")]);
    assert.equal(await failures("--operation put --r 2 --w 1 --timeout 20s"), 0);
    assert.equal(await failures("--operation put --r 1 --w 2"), 1);
    assert.equal(await failures("--operation get --r 2 --w 1"), 1);
  } finally {
    await dev.stop();
  }
  const own = await gramme(["bench", "--local", ...short, "--json"]);
  assert.equal(own.code, 0, own.stderr);
  assert.ok((JSON.parse(own.stdout) as { operationsPerSecond: number }).operationsPerSecond > 0);
});

test("flags: --timeout limits the wait for an unresponsive node in every command", async () => {
  const silent = createServer(() => {});
  const [port = 0] = await freePorts(1);
  await new Promise<void>((resolve) => silent.listen({ host: "127.0.0.1", port }, resolve));
  try {
    for (const path of CLUSTER_COMMANDS) {
      const error = await failureOf(path, ["--node", at(port), "--timeout", "50"]);
      assert.equal(exitCodeOfError(error), 3, `${path}: ${error.message}`);
      assert.match(error.message, /no (response|handshake) (in time|within 50 ms)/, path);
    }
    const { stderr } = await gramme(["get", "k", "--node", at(port), "--timeout", "0"]);
    assert.match(stderr, /--timeout/);
  } finally {
    silent.close();
  }
});

test("flags: --data-dir replaces the connection to a node in every command", async () => {
  for (const path of CLUSTER_COMMANDS.filter((each) => !/^(bench|kademlia)/.test(each))) {
    const flags = ["--data-dir", join(tmpdir(), "gramme-no-store")];
    // A real restore would create the store.
    const error = await failureOf(path, path === "restore" ? [...flags, "--dry-run"] : flags);
    assert.match(error.message, /it holds no store/, path);
  }
});

test("flags: every command presents its client certificate and its token", async (t) => {
  const certificates = new Certificates();
  t.after(() => certificates.remove());
  const [tokens, tokenFile] = [join(certificates.dir, "tokens"), join(certificates.dir, "token")];
  // The node names an expired token only after the TLS handshake, and then no command goes on.
  const secret = generateToken("old");
  writeTokens(tokens, [{ name: "old", hash: hashToken(secret), grants: [], expiresMs: 1 }]);
  writeFileSync(tokenFile, `${secret}\n`);
  const listen = at((await freePorts(1))[0]!);
  const problems = new Set<string>();
  await using _ = await open({
    node: { id: "n0", listen, tokens, tls: certificates.make("node", "n0") },
    onEvent: (event) => {
      if (event.kind === "login-failed") problems.add(event.problem);
    },
  });
  const { ca, cert, key } = certificates.make("client", "app");
  const flags = ["--node", listen, "--timeout", "20s", "--token-file", tokenFile];
  flags.push("--tls-ca", ca, "--tls-cert", cert, "--tls-key", key);
  for (const path of CLUSTER_COMMANDS) {
    problems.clear();
    const error = await failureOf(path, flags);
    assert.ok(GrammeError.is(error, "FORBIDDEN"), `${path}: ${error.message}`);
    await until(`the node reports the login of ${path}`, () => problems.size > 0);
    assert.deepEqual([...problems], ["token old has expired"], path);
  }
});

test("settings: recordBytesMax limits the total size of a key's siblings", async () => {
  await using store = await open({ memory: true, request: { recordBytesMax: 2_000 } });
  const bucket = store.bucket("siblings", text, { conflicts: "siblings" });
  for (let i = 0; i < 2; i++) await bucket.put("key", "x".repeat(900));
  await assert.rejects(bucket.put("key", "x".repeat(900)), (error) =>
    GrammeError.is(error, "TOO_MANY_SIBLINGS"),
  );
  await bucket.put("key", "x");
});

test("settings: fallbackDelayMs sets the wait for an unresponsive replica", () => {
  for (const [fallbackDelayMs, asked] of [
    [100, true],
    [900, false],
  ] as const) {
    const sim = new Simulation({
      seed: 1,
      nodes: 5,
      replicas: 3,
      config: recordSettings({ fallbackDelayMs }),
    });
    sim.runFor(200);
    for (const node of sim.nodes) sim.node(node).slowDisk(5_000);
    sim.client("c").put("key", "value");
    sim.runFor(500);
    assert.equal(sim.eventCount("fallback-requested") > 0, asked, `${fallbackDelayMs}`);
  }
});

test("settings: a large write waits longer than fallbackDelayMs before it uses fallbacks", () => {
  const sim = new Simulation({ seed: 1, nodes: 5, replicas: 3, config: { fallbackDelayMs: 100 } });
  sim.runFor(200);
  for (const node of sim.nodes) sim.node(node).slowDisk(5_000);
  sim.client("c").put("key", "x".repeat(4 * MIB));
  sim.runFor(300);
  assert.equal(sim.eventCount("fallback-requested"), 0);
  sim.runFor(200);
  assert.ok(sim.eventCount("fallback-requested") > 0);
});

test("settings: reads within tailCacheBytes and its share of maxMemory do not touch the disk", async (t) => {
  const read = t.mock.method(fs, "readSync");
  syncBuiltinESMExports();
  try {
    for (const [tailCacheBytes, maxMemory, isRead] of [
      [64 * MIB, 512 * MIB, false],
      [65_536, 512 * MIB, true],
      [64 * MIB, 64 * MIB, true],
    ] as const) {
      const dir = mkdtempSync(join(tmpdir(), "gramme-acceptance-"));
      t.after(() => rmSync(dir, { recursive: true }));
      const store = await open(
        recordSettings({
          dataDir: dir,
          tailCacheBytes,
          maxMemory,
          reserveBytes: 65_536,
          sync: "never",
        }),
      );
      for (let i = 0; i < 100; i++) await store.put(`${i}`, "x".repeat(50_000));
      const before = read.mock.callCount();
      for (let i = 0; i < 100; i++) await store.get(`${i}`);
      assert.equal(read.mock.callCount() > before, isRead, `${tailCacheBytes}`);
      await store.close();
    }
  } finally {
    t.mock.restoreAll();
    syncBuiltinESMExports();
  }
});

test("settings: reconnectDelayMsMin and reconnectDelayMsMax set the reconnect rate", async () => {
  for (const [reconnectDelayMsMin, reconnectDelayMsMax] of [
    [5, 10],
    [5, 600_000],
    [60_000, 60_000],
  ] as const) {
    const [own = 0, port = 0] = await freePorts(2);
    let dials = 0;
    const rejecting = createServer((socket) => {
      dials += 1;
      socket.destroy();
    });
    await new Promise<void>((resolve) => rejecting.listen({ host: "127.0.0.1", port }, resolve));
    const peers = [{ id: "n2", address: at(port) }];
    const limits = { reconnectDelayMsMin, reconnectDelayMsMax };
    const node = recordSettings({ id: "n1", listen: at(own), peers, limits });
    const store = await open({ node, connectTimeoutMs: 500 });
    if (reconnectDelayMsMax === 10) {
      await until("the node reconnects repeatedly", () => dials >= 40);
    }
    // The backoff range doubles each time, so only a few attempts fit in half a second.
    else {
      assert.ok(
        reconnectDelayMsMin === 5 ? dials >= 2 && dials < 40 : dials <= 2,
        `${dials} dials`,
      );
    }
    await store.close();
    rejecting.close();
  }
});
