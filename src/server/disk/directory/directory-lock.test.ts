import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { connect } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test, type TestContext } from "node:test";
import { DirectoryLockedError } from "./directory-error.ts";
import { lockDirectory } from "./directory-lock.ts";
import { temporaryDirectory } from "../temporary-directory.fixture.ts";
import { scaled } from "../../../core/base/sweep-size.fixture.ts";

/**
 * A child process that reads commands: `take AT` tries to acquire the lock at that time, and
 * `release` releases it.
 */
const PROGRAM = `
  import { createInterface } from "node:readline";
  const { lockDirectory } = await import(process.argv[1]);
  let lock;
  console.log("ready");
  for await (const line of createInterface({ input: process.stdin })) {
    const [command, at] = line.split(" ");
    if (command === "release") { lock.release(); console.log("released"); continue; }
    while (Date.now() < Number(at));
    try { lock = await lockDirectory(process.argv[2]); console.log("taken"); }
    catch (error) { console.log(error.name + " " + error.holder); }
  }`;

const CONTAINER = ["unshare", "--map-root-user", "--pid", "--net", "--fork", "--kill-child"];
const LINUX_ONLY = { skip: process.platform !== "linux" && "only Linux locks with a socket" };

class Contender {
  readonly process: ChildProcess;
  readonly #lines: AsyncIterator<string>;

  constructor(context: TestContext, directory: string, wrapper: readonly string[]) {
    const module = new URL("./directory-lock.js", import.meta.url).href;
    const node = [process.execPath, "--input-type=module", "-e", PROGRAM, module, directory];
    const [program, ...args] = [...wrapper, ...node];
    this.process = spawn(program!, args, { stdio: ["pipe", "pipe", "inherit"] });
    this.#lines = createInterface({ input: this.process.stdout! })[Symbol.asyncIterator]();
    context.after(() => this.process.kill("SIGKILL"));
  }

  async nextLine(): Promise<string> {
    const { value } = await this.#lines.next();
    return String(value);
  }

  send(line: string): Promise<string> {
    this.process.stdin!.write(`${line}\n`);
    return this.nextLine();
  }

  async kill(): Promise<void> {
    this.process.kill("SIGKILL");
    await once(this.process, "close");
  }
}

async function start(
  context: TestContext,
  directory: string,
  wrapper: readonly string[] = [],
): Promise<Contender> {
  const contender = new Contender(context, directory, wrapper);
  assert.equal(await contender.nextLine(), "ready");
  return contender;
}

test("directory lock: a second attempt fails until the lock is released", async (t) => {
  const path = temporaryDirectory(t);
  const lock = await lockDirectory(path);
  await assert.rejects(lockDirectory(path), { name: "DirectoryLockedError", path });
  await assert.rejects(lockDirectory(path, "read-only"), DirectoryLockedError);
  lock.release();
  const next = await lockDirectory(path);
  lock.release();
  await assert.rejects(lockDirectory(path), DirectoryLockedError);
  next.release();
});

test("directory lock: long paths that differ only at the end", LINUX_ONLY, async (t) => {
  const parent = join(temporaryDirectory(t), "x".repeat(200));
  const paths = ["a", "b"].map((name) => join(parent, name));
  for (const path of paths) fs.mkdirSync(path, { recursive: true });
  const locks = await Promise.all(paths.map((path) => lockDirectory(path)));
  for (const path of paths) await assert.rejects(lockDirectory(path), /in use by this process/);
  for (const lock of locks) lock.release();
  for (const path of paths) assert.deepEqual(fs.readdirSync(path), []);
});

test("directory lock: a copy of a locked directory is not locked", LINUX_ONLY, async (t) => {
  const [path, copy] = [temporaryDirectory(t), temporaryDirectory(t)];
  const lock = await lockDirectory(path);
  execFileSync("cp", ["-a", `${path}/.`, copy]);
  // A process was killed before it published its socket.
  fs.writeFileSync(join(copy, ".lock-0-1-00000000.new"), "");
  assert.equal(fs.readdirSync(copy).length, 2);
  (await lockDirectory(copy)).release();
  assert.deepEqual(fs.readdirSync(copy), []);
  await assert.rejects(lockDirectory(path), DirectoryLockedError);
  lock.release();
});

test("directory lock: a paused holder with a full backlog keeps it", LINUX_ONLY, async (t) => {
  const path = temporaryDirectory(t);
  const holder = await start(t, path);
  assert.equal(await holder.send("take 0"), "taken");
  holder.process.kill("SIGSTOP");
  await assert.rejects(lockDirectory(path), DirectoryLockedError);
  const socketPath = join(path, fs.readdirSync(path)[0]!);
  const fillBacklog = async (): Promise<void> => {
    for (;;) {
      const socket = connect(socketPath);
      await once(socket, "connect");
      socket.destroy();
    }
  };
  await assert.rejects(fillBacklog(), { code: "EAGAIN" });
  await assert.rejects(lockDirectory(path), new RegExp(`by process ${holder.process.pid},`));
  await holder.kill();
  (await lockDirectory(path)).release();
  assert.deepEqual(fs.readdirSync(path), []);
});

test("directory lock: excludes a container whose process has the same pid", async (t) => {
  if (spawnSync(CONTAINER[0]!, [...CONTAINER.slice(1), "true"]).status !== 0) {
    return t.skip("this system does not permit unshare");
  }
  const path = temporaryDirectory(t);
  const [first, second] = await Promise.all([start(t, path, CONTAINER), start(t, path, CONTAINER)]);
  assert.equal(await first.send("take 0"), "taken");
  assert.match(await second.send("take 0"), /^DirectoryLockedError process 1, /);
  await assert.rejects(lockDirectory(path), DirectoryLockedError);
  await first.kill();
  // The kernel may close the output of the killed process before its socket.
  while ((await second.send("take 0")) !== "taken");
});

test("directory lock: exactly one concurrent process wins, even with a stale lock", async (t) => {
  const path = temporaryDirectory(t);
  const contenders = await Promise.all([0, 1, 2].map(() => start(t, path)));
  for (let round = 0; round < scaled(60, 12); round++) {
    const at = Date.now() + 3;
    const trying = contenders.slice(0, 2 + (round % 2));
    const replies = await Promise.all(trying.map((contender) => contender.send(`take ${at}`)));
    const winners = replies.filter((line) => line === "taken");
    assert.equal(winners.length, 1, `round ${round}: ${replies.join(", ")}`);
    const winner = replies.indexOf("taken");
    const holder = contenders[winner]!;
    for (const line of replies) assert.match(line, /^taken$|^DirectoryLockedError /);
    if (round % 6 === 0) {
      await holder.kill();
      contenders[winner] = await start(t, path);
    } else {
      assert.equal(await holder.send("release"), "released");
    }
  }
});
