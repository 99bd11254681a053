import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import * as fs from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test, type TestContext } from "node:test";
import { DirectoryLockedError } from "./directory-error.ts";
import { DirectoryLock } from "./directory-lock.ts";
import { temporaryDirectory } from "./temporary-directory.test.ts";

/**
 * A child process that reads commands: `take AT` tries to acquire the lock at that time, and
 * `release` releases it.
 */
const PROGRAM = `
  import { createInterface } from "node:readline";
  const { DirectoryLock } = await import(process.argv[1]);
  let lock;
  console.log("ready");
  for await (const line of createInterface({ input: process.stdin })) {
    const [verb, at] = line.split(" ");
    if (verb === "release") { lock.release(); console.log("released"); continue; }
    while (Date.now() < Number(at));
    try { lock = DirectoryLock.acquire(process.argv[2]); console.log("taken"); }
    catch (error) { console.log(error.name + " " + error.pid); }
  }`;

class Contender {
  readonly process: ChildProcess;
  readonly #lines: AsyncIterator<string>;

  constructor(context: TestContext, directory: string) {
    const module = new URL("directory-lock.js", import.meta.url).href;
    const args = ["--input-type=module", "-e", PROGRAM, module, directory];
    this.process = spawn(process.execPath, args, { stdio: ["pipe", "pipe", "inherit"] });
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
    await once(this.process, "exit");
  }
}

async function start(context: TestContext, directory: string, count: number): Promise<Contender[]> {
  const contenders = Array.from({ length: count }, () => new Contender(context, directory));
  for (const contender of contenders) assert.equal(await contender.nextLine(), "ready");
  return contenders;
}

test("directory lock: a second acquire fails and names the holder until the lock is released", (t) => {
  const path = temporaryDirectory(t);
  const lock = DirectoryLock.acquire(path);
  assert.throws(
    () => DirectoryLock.acquire(path),
    (error) => {
      assert.ok(error instanceof DirectoryLockedError);
      assert.deepEqual([error.pid, error.path], [process.pid, path]);
      assert.ok(error.message.includes(lock.path) && error.message.includes(`${process.pid}`));
      return true;
    },
  );
  lock.release();
  lock.release();
  assert.deepEqual(fs.readdirSync(path), []);
  DirectoryLock.acquire(path).release();
});

test("directory lock: deletes stale locks whose pid, start time or boot ID differs", (t) => {
  const path = temporaryDirectory(t);
  const lock = DirectoryLock.acquire(path);
  const [own, pid, startTime, boot] = /^\.lock-(\d+)-(\d+|x)-(.+)$/.exec(fs.readdirSync(path)[0]!)!;
  lock.release();
  if (startTime === "x" || boot === "x") {
    return t.skip("this system provides no process start time or boot ID");
  }
  const stale = [
    `.lock-${pid}-${Number(startTime) - 1}-${boot}`,
    `.lock-${pid}-${startTime}-00000000-0000-0000-0000-000000000000`,
    `.lock-4194999-${startTime}-${boot}`,
  ];
  for (const name of stale) fs.writeFileSync(join(path, name), "x");
  const again = DirectoryLock.acquire(path);
  assert.deepEqual(fs.readdirSync(path), [own]);
  again.release();
  // The lock of another live process, and a file that only resembles a lock.
  fs.writeFileSync(join(path, ".lock-old"), "");
  fs.writeFileSync(join(path, ".lock-1-x-x"), "x");
  assert.throws(() => DirectoryLock.acquire(path), { name: "DirectoryLockedError", pid: 1 });
  assert.deepEqual(fs.readdirSync(path).sort(), [".lock-1-x-x", ".lock-old"]);
});

test("directory lock: waits for a candidate that never backs off, then reports it", (t) => {
  const path = temporaryDirectory(t);
  // The candidate is alive because it has our pid. Its name sorts after ours, which has a numeric
  // start time.
  const candidate = `.lock-${process.pid}-x-x`;
  fs.writeFileSync(join(path, candidate), "");
  if (!fs.existsSync("/proc/self/stat")) {
    return t.skip("without /proc, the candidate has the same name as our lock");
  }
  const startTime = performance.now();
  assert.throws(() => DirectoryLock.acquire(path), { pid: process.pid });
  assert.ok(performance.now() - startTime > 200);
  const waited = performance.now();
  fs.writeFileSync(join(path, candidate), "x");
  assert.throws(() => DirectoryLock.acquire(path), { pid: process.pid });
  // A candidate with a lower name has priority, so we back off without waiting.
  fs.writeFileSync(join(path, candidate), "");
  fs.writeFileSync(join(path, ".lock-1-x-x"), "");
  assert.throws(() => DirectoryLock.acquire(path), { pid: 1 });
  assert.ok(performance.now() - waited < 200);
  assert.deepEqual(fs.readdirSync(path).sort(), [".lock-1-x-x", candidate]);
});

test("directory lock: ignores the lock of a zombie process", async (t) => {
  const path = temporaryDirectory(t);
  if (!fs.existsSync("/proc/self/stat")) return t.skip("this system has no /proc");
  // The shell execs a program that never reaps its child.
  const parent = spawn("sh", ["-c", "sleep 0 & echo $!; exec sleep 60"], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  t.after(() => parent.kill("SIGKILL"));
  const lines = createInterface({ input: parent.stdout })[Symbol.asyncIterator]();
  const { value: pid } = await lines.next();
  while (!fs.readFileSync(`/proc/${String(pid)}/stat`, "latin1").includes(") Z ")) {
    await new Promise(setImmediate);
  }
  fs.writeFileSync(join(path, `.lock-${String(pid)}-x-x`), "x");
  DirectoryLock.acquire(path).release();
  assert.deepEqual(fs.readdirSync(path), []);
});

test("directory lock: excludes other processes until the holder is killed, 20 rounds", async (t) => {
  const path = temporaryDirectory(t);
  for (let round = 0; round < 20; round++) {
    const [holder] = await start(t, path, 1);
    assert.equal(await holder!.send("take 0"), "taken");
    assert.throws(() => DirectoryLock.acquire(path), { pid: holder!.process.pid });
    await holder!.kill();
    DirectoryLock.acquire(path).release();
  }
});

test("directory lock: exactly one concurrent process wins, even with a stale lock, 60 rounds", async (t) => {
  const path = temporaryDirectory(t);
  const contenders = await start(t, path, 3);
  for (let round = 0; round < 60; round++) {
    const at = Date.now() + 3;
    const trying = contenders.slice(0, 2 + (round % 2));
    const replies = await Promise.all(trying.map((contender) => contender.send(`take ${at}`)));
    const winners = replies.filter((line) => line === "taken");
    assert.equal(winners.length, 1, `round ${round}: ${replies.join(", ")}`);
    const winner = replies.indexOf("taken");
    const holder = contenders[winner]!;
    for (const line of replies) assert.match(line, /^taken$|^DirectoryLockedError \d+$/);
    if (round % 3 === 0) {
      await holder.kill();
      contenders[winner] = (await start(t, path, 1))[0]!;
    } else {
      assert.equal(await holder.send("release"), "released");
    }
  }
});
