/**
 * Tests data directories through the CLI: how the last shutdown is reported, and which starts are
 * rejected.
 */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import {
  CLI,
  entriesOf,
  type ProcessResult,
  gramme,
  grammeJson,
  RunningProcess,
} from "../../support/clusters/cli.ts";
import { SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { at, freeBasePort, freePorts } from "../../support/ports.ts";

const root = mkdtempSync(join(tmpdir(), "gramme-directory-"));
/** A failed test leaves its nodes running, and they would keep this process alive. */
const started: RunningProcess[] = [];
after(() => {
  for (const running of started) running.kill("SIGKILL");
  rmSync(root, { recursive: true, force: true });
});

async function start(
  args: readonly string[],
  env: Record<string, string> = {},
): Promise<RunningProcess> {
  const running = await RunningProcess.start(args, env);
  started.push(running);
  return running;
}

/** A single-node cluster. */
class Solo {
  readonly dir: string;
  readonly port: number;

  static async of(name: string): Promise<Solo> {
    const [port = 0] = await freePorts(1);
    return new Solo(join(root, name), port);
  }

  private constructor(dir: string, port: number) {
    this.dir = dir;
    this.port = port;
  }

  startArgs(...more: readonly string[]): readonly string[] {
    const id = more.includes("--id") ? [] : ["--id", "solo"];
    const reserve = more.includes("--engine") ? [] : SMALL_RESERVE;
    return ["start", ...id, "--listen", at(this.port), "--data-dir", this.dir, ...reserve, ...more];
  }

  start(...more: readonly string[]): Promise<RunningProcess> {
    return start(this.startArgs(...more));
  }

  /** Runs a start that is expected to fail. */
  failToStart(...more: readonly string[]): Promise<ProcessResult> {
    return gramme(this.startArgs(...more));
  }

  run(...args: readonly string[]): Promise<ProcessResult> {
    return gramme([...args, "--node", at(this.port)]);
  }

  async storage(): Promise<Record<string, unknown>> {
    const { nodes } = await grammeJson(["status", "--node", at(this.port)]);
    return (nodes as readonly { readonly storage: Record<string, unknown> }[])[0]!.storage;
  }
}

for (const engine of ["log", "lmdb", "rocksdb"]) {
  test(`durable: ${engine}: status reports how the previous run ended`, async () => {
    const solo = await Solo.of(`boots-${engine}`);
    const first = await solo.start("--engine", engine);
    const { dir, sync, boot, findings } = await solo.storage();
    assert.deepEqual([dir, sync, boot, findings], [solo.dir, "always", "first", ""]);
    assert.equal((await solo.run("put", "key", "value")).code, 0);
    assert.equal(await first.stop(), 0);
    assert.match(first.log, /has created a new store\.$/m);

    const second = await solo.start("--engine", engine);
    assert.equal((await solo.storage())["boot"], "clean");
    assert.equal((await solo.run("get", "key")).stdout, "value\n");
    await second.stop("SIGKILL");
    assert.match(second.log, /after a clean shutdown\.$/m);

    const third = await solo.start("--engine", engine);
    assert.equal((await solo.storage())["boot"], "unclean");
    assert.match(third.log, /did not shut down cleanly.* No action is needed\.$/m);
    assert.equal((await solo.run("get", "key")).stdout, "value\n");
    assert.equal(await third.stop("SIGINT"), 0);
  });
}

async function startDev(
  ...args: readonly string[]
): Promise<{ dev: RunningProcess; node: string }> {
  const basePort = await freeBasePort(3);
  const dev = await start(["dev", "--base-port", `${basePort}`, ...args]);
  return { dev, node: at(basePort) };
}

test("durable: dev keeps its data across a stop and a kill", async () => {
  const dir = join(root, "dev");
  const args = ["--data-dir", dir, ...SMALL_RESERVE];
  const first = await startDev(...args);
  assert.equal((await gramme(["put", "key", "value", "--node", first.node])).code, 0);
  assert.equal(await first.dev.stop(), 0);
  assert.deepEqual(readdirSync(dir), ["n0", "n1", "n2"]);

  // The members stay the same although their ports change.
  const second = await startDev(...args);
  assert.equal((await gramme(["get", "key", "--node", second.node])).stdout, "value\n");
  assert.equal((await gramme(["put", "key", "newer", "--node", second.node])).code, 0);
  const { nodes } = await grammeJson(["status", "--node", second.node]);
  for (const { pid } of nodes as readonly { pid: number }[]) process.kill(pid, "SIGKILL");
  assert.equal(await second.dev.ended(), 3);

  const third = await startDev(...args);
  const read = await gramme(["get", "key", "-r", "all", "--node", third.node]);
  assert.equal(read.stdout, "newer\n");
  assert.equal(await third.dev.stop(), 0);
});

test("durable: dev --memory keeps no data and creates no directory", async () => {
  const startInMemory = async (): Promise<{ dev: RunningProcess; node: string }> => {
    const basePort = await freeBasePort(3);
    const args = ["dev", "--base-port", `${basePort}`, "--memory"];
    return { dev: await start(args, { GRAMME_DATA_DIR: join(root, "never") }), node: at(basePort) };
  };
  const first = await startInMemory();
  assert.equal((await gramme(["put", "key", "value", "--node", first.node])).code, 0);
  assert.match(first.dev.stdout, /its data is discarded/);
  assert.equal(await first.dev.stop(), 0);
  const second = await startInMemory();
  assert.equal((await gramme(["get", "key", "--node", second.node])).code, 1);
  assert.equal(await second.dev.stop(), 0);
  assert.equal(readdirSync(root).includes("never"), false);
});

test("durable: a second process on a directory reports the lock holder and leaves it running", async () => {
  const solo = await Solo.of("held");
  const holder = await solo.start();
  const [port = 0] = await freePorts(1);
  const elsewhere = ["--listen", at(port)];
  for (const args of [elsewhere, [...elsewhere, "--restored"]]) {
    const second = await solo.failToStart(...args);
    assert.equal(second.code, 5);
    const { pid } = holder.process;
    assert.match(second.stderr, new RegExp(`held: it is in use by process ${pid}, .*; stop that`));
  }
  const inspected = await gramme(["inspect", solo.dir]);
  assert.equal(inspected.code, 5);
  assert.equal((await solo.run("put", "key", "value")).code, 0);
  await holder.stop("SIGKILL");
  // The lock of a killed process does not block the next start.
  const next = await solo.start();
  assert.equal((await solo.run("get", "key")).stdout, "value\n");
  assert.equal(await next.stop(), 0);
});

test("durable: a mismatched node, cluster, layout or engine is rejected without changes", async () => {
  const solo = await Solo.of("owned");
  const owner = await solo.start();
  assert.equal((await solo.run("put", "key", "value")).code, 0);
  assert.equal(await owner.stop(), 0);
  const [port = 0] = await freePorts(1);
  const peers = `solo=${at(solo.port)},other=${at(port)}`;
  const cases: readonly (readonly [readonly string[], RegExp])[] = [
    [["--id", "other"], /belongs to the node "solo".* "other"/],
    [["--cluster", "elsewhere"], /belongs to the cluster "gramme".* "elsewhere"/],
    [["--peers", peers], /on solo".*on other solo"/],
    [["--partitions", "64"], /of 256 partitions.*of 64 partitions/],
    [["--placement", "ring"], /placed balanced.*placed ring/],
    [["--engine", "lmdb"], /was written by the log engine, but the settings specify lmdb/],
    [["--engine", "rocksdb"], /was written by the log engine, but the settings specify rocksdb/],
  ];
  for (const [args, expectedError] of cases) {
    const { code, stdout, stderr } = await solo.failToStart(...args);
    assert.equal(code, 5, `${args.join(" ")}: ${stderr}`);
    assert.match(entriesOf(stderr)[0]!.message, expectedError, args.join(" "));
    assert.ok(stderr.includes(solo.dir), "the directory is named");
    assert.equal(stdout, "");
  }
  const again = await solo.start();
  const { boot, findings } = await solo.storage();
  assert.deepEqual([boot, findings], ["clean", ""]);
  assert.equal((await solo.run("get", "key")).stdout, "value\n");
  assert.equal(await again.stop(), 0);
});

test("durable: a member cannot start on another member's directory", async () => {
  const [first = 0, second = 0] = await freePorts(2);
  const dir = join(root, "swapped");
  const args = (id: string, port: number): readonly string[] => {
    const peers = `n0=${at(first)},n1=${at(second)}`;
    return ["start", "--id", id, "--listen", at(port), "--peers", peers];
  };
  const nodes = await Promise.all([
    start([...args("n0", first), "--data-dir", dir, ...SMALL_RESERVE]),
    start(args("n1", second)),
  ]);
  for (const node of nodes) assert.equal(await node.stop(), 0);
  const { code, stderr } = await gramme([...args("n1", second), "--data-dir", dir]);
  assert.equal(code, 5);
  assert.match(
    entriesOf(stderr)[0]!.message,
    /belongs to the node "n0", but the configuration names the node "n1"/,
  );
});

test("durable: a path that is a file or is below a file is rejected", async () => {
  const file = join(root, "file");
  writeFileSync(file, "not a directory");
  const [port = 0] = await freePorts(1);
  for (const dir of [file, join(file, "below")]) {
    const { code, stderr } = await gramme([
      "start",
      "--id",
      "n0",
      "--listen",
      at(port),
      "--data-dir",
      dir,
    ]);
    assert.equal(code, 5);
    assert.match(
      stderr,
      /it is not a directory, or one of its parents is a file; specify a directory/,
    );
  }
});

/** An unprivileged user, because root bypasses permissions. */
const UNPRIVILEGED_USER = { uid: 65_534, gid: 65_534 };

function skipReason(): string | false {
  if (process.platform === "win32") return "Windows has a different permission model";
  if (process.getuid?.() !== 0) return false;
  const { status } = spawnSync(process.execPath, [CLI, "--version"], UNPRIVILEGED_USER);
  return status === 0 ? false : "only root can read the program on this machine";
}

test(
  "durable: a directory without write permission is rejected",
  { skip: skipReason() },
  async () => {
    chmodSync(root, 0o755);
    const [port = 0] = await freePorts(1);
    const closed = join(root, "closed");
    mkdirSync(closed, { mode: 0o500 });
    const isRoot = process.getuid?.() === 0;
    if (isRoot) chownSync(closed, UNPRIVILEGED_USER.uid, UNPRIVILEGED_USER.gid);
    for (const dir of [closed, join(closed, "below")]) {
      const args = ["start", "--id", "n0", "--listen", at(port), "--data-dir", dir];
      const options = {
        ...(isRoot ? UNPRIVILEGED_USER : {}),
        encoding: "utf8",
        timeout: 15_000,
      } as const;
      const { status, stderr } = spawnSync(process.execPath, [CLI, ...args], options);
      assert.equal(status, 5, stderr);
      assert.match(stderr, /EACCES/);
      assert.ok(stderr.includes(dir), stderr);
    }
    assert.deepEqual(readdirSync(closed), []);
  },
);

test("durable: an unreadable part of the directory is named", { skip: skipReason() }, async () => {
  chmodSync(root, 0o755);
  const [port = 0] = await freePorts(1);
  const dir = join(root, "unreadable");
  const args = ["start", "--listen", at(port), "--data-dir", dir, ...SMALL_RESERVE];
  await (await RunningProcess.start(args)).stop();
  const isRoot = process.getuid?.() === 0;
  const { uid, gid } = UNPRIVILEGED_USER;
  for (const name of isRoot ? ["", ...readdirSync(dir, { recursive: true })] : []) {
    chownSync(join(dir, String(name)), uid, gid);
  }
  for (const part of ["", "log", "log/segment-0000000001.log", "identity-0", "layout"]) {
    const path = join(dir, part);
    chmodSync(path, 0);
    const options = {
      ...(isRoot && UNPRIVILEGED_USER),
      encoding: "utf8",
      timeout: 30_000,
    } as const;
    const { status, stderr } = spawnSync(process.execPath, [CLI, ...args], options);
    chmodSync(path, 0o700);
    assert.equal(status, 5, stderr);
    const { message } = entriesOf(stderr).at(-1)!;
    assert.ok(message.includes(`'${path}'`), message);
    assert.match(message, /EACCES.*give the user of this process \(ID \d+\) read and write/);
    assert.doesNotMatch(message, /listen|create|written/);
  }
});
