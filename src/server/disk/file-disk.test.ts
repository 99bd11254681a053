import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import * as fs from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import { type AppendResult, type DiskError, UNREADABLE } from "../../core/storage/disk.ts";
import { DirectoryError } from "./directory/directory-error.ts";
import { SYNCS_DIRECTORIES } from "./directory/ensure-directory.ts";
import type { FileSyscalls } from "./file-state.ts";
import { FileDisk, type FileDiskOptions, HAS_DURABLE_WRITES } from "./file-disk.ts";
import { temporaryDirectory } from "./temporary-directory.fixture.ts";

/** Returns the real system calls with some of them replaced. */
function calls(replaced: Partial<FileSyscalls>): FileSyscalls {
  const real: FileSyscalls = fs;
  return {
    open: (path, flags, mode, callback) => real.open(path, flags, mode, callback),
    openSync: (path, flags) => real.openSync(path, flags),
    close: (descriptor, callback) => real.close(descriptor, callback),
    readSync: (descriptor, bytes, start, count, position) =>
      real.readSync(descriptor, bytes, start, count, position),
    writev: (descriptor, buffers, position, callback) =>
      real.writev(descriptor, buffers, position, callback),
    writevSync: (descriptor, buffers, position) => real.writevSync(descriptor, buffers, position),
    ftruncate: (descriptor, bytes, callback) => real.ftruncate(descriptor, bytes, callback),
    fsync: (descriptor, callback) => real.fsync(descriptor, callback),
    fdatasync: (descriptor, callback) => real.fdatasync(descriptor, callback),
    unlink: (path, callback) => real.unlink(path, callback),
    ...replaced,
  };
}

function failure(code: string): NodeJS.ErrnoException {
  return Object.assign(new Error(`${code}: injected failure`), { code, errno: -1 });
}

function open(context: TestContext, options: FileDiskOptions = {}, path?: string): FileDisk {
  // Disable inline writes, so that even small appends use the replaced asynchronous calls.
  const all = options.calls === undefined ? options : { inlineWriteBytesMax: 0, ...options };
  const disk = new FileDisk(path ?? temporaryDirectory(context), all);
  context.after(() => new Promise((resolve) => disk.close(resolve)));
  return disk;
}

/** Resolves with the result of an operation, and rejects if it calls back synchronously. */
function answered<DiskResult>(
  submit: (callback: (callback: DiskResult) => void) => void,
): Promise<DiskResult> {
  return new Promise((resolve, reject) => {
    let isSubmitting = true;
    submit((callback) =>
      isSubmitting ? reject(new Error("the callback was called synchronously")) : resolve(callback),
    );
    isSubmitting = false;
  });
}

const append = (disk: FileDisk, file: string, ...buffers: Uint8Array[]): Promise<AppendResult> =>
  answered((callback) => disk.append(file, buffers, callback));
const sync = (disk: FileDisk, file: string): Promise<"done" | DiskError> =>
  answered((callback) => disk.sync(file, callback));
const remove = (disk: FileDisk, file: string, from = 0): Promise<"done" | DiskError> =>
  answered((callback) => disk.remove(file, from, callback));

const bytes = (...values: number[]): Uint8Array => Uint8Array.from(values);
const numbered = (count: number): Uint8Array => Uint8Array.from({ length: count }, (_, i) => i);

test("file disk: appends, reads, lists, truncates and deletes files, and finds them after reopening", async (t) => {
  const path = join(temporaryDirectory(t), "a", "b");
  const disk = open(t, {}, path);
  assert.deepEqual(disk.list(), []);
  assert.deepEqual(disk.read("one", 0, 10), bytes());
  assert.equal(await append(disk, "one", bytes(1, 2), bytes(), bytes(3)), "done");
  assert.equal(await append(disk, "one", bytes(4)), "done");
  assert.equal(await append(disk, "empty"), "done");
  assert.equal(await sync(disk, "one"), "done");
  assert.equal(await sync(disk, "nowhere"), "done");
  assert.deepEqual(disk.list(), [
    { name: "empty", bytes: 0 },
    { name: "one", bytes: 4 },
  ]);
  assert.deepEqual(disk.read("one", 1, 2), bytes(2, 3));
  assert.deepEqual(disk.read("one", 3, 1e9), bytes(4));
  assert.deepEqual(disk.read("one", 4, 1), bytes());
  assert.deepEqual(disk.read("one", 5, 1), bytes());
  const read = disk.read("one", 0, 4);
  assert.equal(
    Object.getPrototypeOf(read),
    Uint8Array.prototype,
    "read returns a plain Uint8Array, whose slice() copies",
  );
  assert.equal(await remove(disk, "one", 9), "done");
  assert.equal(await remove(disk, "one", 2), "done");
  assert.deepEqual(disk.read("one", 0, 9), bytes(1, 2));
  assert.equal(await append(disk, "one", bytes(7)), "done");
  assert.equal(await remove(disk, "empty"), "done");
  assert.equal(await remove(disk, "nowhere"), "done");
  fs.mkdirSync(join(path, "directory"));
  fs.writeFileSync(join(path, ".hidden"), "x");
  const again = open(t, {}, path);
  for (const opened of [disk, again]) {
    assert.deepEqual(opened.list(), [{ name: "one", bytes: 3 }]);
    assert.deepEqual(opened.read("one", 0, 9), bytes(1, 2, 7));
  }
});

test("file disk: queues operations on one file and completes them in order", async (t) => {
  const disk = open(t);
  const results: string[] = [];
  const record = (label: string) => (): unknown => results.push(label);
  disk.append("log", [numbered(100)], record("append 1"));
  disk.sync("log", record("sync 1"));
  disk.append("log", [numbered(100)], record("append 2"));
  disk.remove("log", 150, record("cut"));
  disk.remove("log", 0, record("remove"));
  disk.append("log", [bytes(9)], record("append 3"));
  assert.deepEqual(disk.read("log", 0, 10), bytes(), "no operation has completed yet");
  assert.equal(await sync(disk, "log"), "done");
  assert.deepEqual(results, ["append 1", "sync 1", "append 2", "cut", "remove", "append 3"]);
  assert.deepEqual(disk.read("log", 0, 10), bytes(9));
});

test("file disk: an append and a read take one system call each", async (t) => {
  const counts = { writev: 0, readSync: 0 };
  const real = calls({});
  const counting = calls({
    writev: (...provided) => {
      counts.writev++;
      real.writev(...provided);
    },
    readSync: (...provided) => {
      counts.readSync++;
      return real.readSync(...provided);
    },
  });
  const disk = open(t, { calls: counting });
  await append(disk, "log", ...Array.from({ length: 3000 }, () => bytes(1, 2, 3)));
  assert.equal(disk.read("log", 0, 9000).length, 9000);
  assert.deepEqual(counts, { writev: 1, readSync: 1 });
});

test("file disk: continues after short writes and short reads", async (t) => {
  const real = calls({});
  const sparing = calls({
    writev: (descriptor, buffers, position, callback) => {
      // Write at most five bytes, which may end inside a buffer, at its end, or after empty ones.
      const some = Buffer.concat(buffers).subarray(0, 5);
      real.writev(descriptor, [some], position, callback);
    },
    readSync: (descriptor, into, start, count, position) =>
      real.readSync(descriptor, into, start, Math.min(count, 3), position),
  });
  const disk = open(t, { calls: sparing });
  const buffers = [1, 0, 4, 5, 0, 0, 11, 2, 7].map((length, i) => numbered(length).fill(i));
  assert.equal(await append(disk, "log", bytes(99)), "done");
  assert.equal(await append(disk, "log", ...buffers), "done");
  assert.deepEqual(disk.read("log", 1, 99), new Uint8Array(Buffer.concat(buffers)));
});

test("file disk: a full file system rejects a whole append and accepts it once space is freed", (t) => {
  const path = temporaryDirectory(t);
  try {
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=64k", "tmpfs", path], { stdio: "ignore" });
  } catch {
    return t.skip("this user may not mount a tmpfs");
  }
  return fillUp(path).finally(() => execFileSync("umount", ["-l", path]));
});

async function fillUp(path: string): Promise<void> {
  const disk = new FileDisk(path);
  assert.equal(await append(disk, "ballast", new Uint8Array(32 * 1024)), "done");
  assert.equal(await append(disk, "log", bytes(1, 2, 3)), "done");
  assert.equal(await append(disk, "log", numbered(40 * 1024), numbered(9)), "full");
  assert.deepEqual(disk.read("log", 0, 99), bytes(1, 2, 3));
  assert.equal(fs.statSync(join(path, "log")).size, 3);
  assert.equal(await append(disk, "log", bytes(4)), "done");
  assert.equal(await sync(disk, "log"), "done");
  assert.equal(await remove(disk, "ballast"), "done");
  assert.equal(await append(disk, "log", numbered(40 * 1024)), "done");
  assert.equal(fs.statSync(join(path, "log")).size, 4 + 40 * 1024);
  assert.equal(disk.problem, undefined);
  assert.equal(await answered<"done" | DiskError>((callback) => disk.close(callback)), "done");
}

test("file disk: combines an append and a sync into one durable write to preallocated space", async (t) => {
  if (!HAS_DURABLE_WRITES) return t.skip("only Linux uses O_DSYNC");
  const made: string[] = [];
  const real = calls({});
  const watched = calls({
    open: (path, flags, mode, callback) => {
      made.push((flags & fs.constants.O_DSYNC) === 0 ? "open" : "open durable");
      real.open(path, flags, mode, callback);
    },
    writev: (descriptor, buffers, position, callback) => {
      made.push(`write ${Buffer.concat(buffers).length} at ${position}`);
      real.writev(descriptor, buffers, position, callback);
    },
    fdatasync: (descriptor, callback) => {
      made.push("sync");
      real.fdatasync(descriptor, callback);
    },
    fsync: (descriptor, callback) => {
      made.push("sync names");
      real.fsync(descriptor, callback);
    },
  });
  const directory = temporaryDirectory(t);
  const disk = new FileDisk(directory, { calls: watched, inlineWriteBytesMax: 0 });
  const both = async (...buffers: Uint8Array[]): Promise<void> => {
    const appended = append(disk, "log", ...buffers);
    assert.equal(await sync(disk, "log"), "done");
    assert.equal(await appended, "done");
  };
  await both(numbered(3));
  const room = 128 * 1024;
  const first = ["open", "open durable", `write ${3 + room} at 0`];
  assert.deepEqual(made.splice(0), [...first, "sync names"]);
  await both(numbered(4), numbered(5));
  assert.deepEqual(made.splice(0), ["write 9 at 3"]);
  assert.equal(fs.statSync(join(directory, "log")).size, 3 + room);
  assert.deepEqual(disk.list(), [{ name: "log", bytes: 12 }]);
  assert.deepEqual(disk.read("log", 0, 99).slice(0, 12).length, 12);
  // A durable write does not cover an earlier unsynced append, so a real sync is needed.
  assert.equal(await append(disk, "log", numbered(1)), "done");
  await both(numbered(1));
  assert.deepEqual(made.splice(0), ["write 1 at 12", "write 1 at 13", "sync"]);
  assert.equal(await remove(disk, "log", 14), "done");
  assert.equal(fs.statSync(join(directory, "log")).size, 14);
  await both(numbered(2));
  await answered<"done" | DiskError>((callback) => disk.close(callback));
  assert.equal(
    fs.statSync(join(directory, "log")).size,
    16,
    "a clean shutdown truncates the preallocated zeros",
  );
});

test("file disk: a durable append succeeds without preallocation if the zeros do not fit", async (t) => {
  for (const isShortWrite of [false, true]) {
    const real = calls({});
    const narrow = calls({
      writev: (descriptor, buffers, position, callback) => {
        const all = Buffer.concat(buffers);
        if (all.length > 9 && !isShortWrite) setImmediate(callback, failure("EDQUOT"), 0);
        else real.writev(descriptor, [all.subarray(0, 9)], position, callback);
      },
    });
    const disk = open(t, { calls: narrow });
    for (const value of [1, 2]) {
      const results = await Promise.all([append(disk, "log", bytes(value)), sync(disk, "log")]);
      assert.deepEqual(results, ["done", "done"]);
    }
    assert.deepEqual(fs.readFileSync(join(disk.path, "log")), Buffer.of(1, 2));
  }
});

test("file disk: inline appends report a full disk and I/O errors", async (t) => {
  let code = "";
  const real = calls({});
  const failing = calls({
    writevSync: (...provided) => {
      if (code !== "") throw failure(code);
      return real.writevSync(...provided);
    },
    writev: (_descriptor, _buffers, _at, callback) => void setImmediate(callback, failure(code), 0),
  });
  const disk = open(t, { calls: failing, inlineWriteBytesMax: 10 });
  assert.equal(await append(disk, "log", bytes(1)), "done");
  code = "ENOSPC";
  assert.equal(disk.appendNow("log", [bytes(2)]), false);
  assert.equal(await append(disk, "log", bytes(2)), "full");
  code = "";
  assert.equal(await append(disk, "log", bytes(3)), "done");
  assert.deepEqual(disk.read("log", 0, 9), bytes(1, 3));
  code = "EIO";
  assert.equal(disk.appendNow("log", [bytes(4)]), false);
  code = "";
  assert.equal(disk.appendNow("log", [bytes(4)]), false);
  assert.match(((await append(disk, "log", bytes(4))) as DiskError).problem, /could not write/);
});

test("file disk: an immediate append overtakes no operation, and a short one is repeated", async (t) => {
  let isShort = false;
  const real = calls({});
  const short = calls({
    writevSync: (descriptor, buffers, at) =>
      real.writevSync(descriptor, isShort ? [bytes(9)] : buffers, at),
  });
  const disk = open(t, { calls: short, inlineWriteBytesMax: 2 });
  assert.equal(disk.appendNow("log", [bytes(9)]), false);
  await append(disk, "log", bytes(1));
  const queued = append(disk, "log", bytes(2));
  assert.equal(disk.appendNow("log", [bytes(9)]), false);
  await queued;
  assert.equal(disk.appendNow("log", [bytes(9, 9, 9)]), false);
  assert.equal(disk.appendNow("log", [bytes(3)]), true);
  isShort = true;
  assert.equal(disk.appendNow("log", [bytes(4, 5)]), false);
  assert.deepEqual(disk.read("log", 0, 9), bytes(1, 2, 3));
  assert.equal(await append(disk, "log", bytes(4, 5)), "done");
  assert.deepEqual(disk.read("log", 0, 9), bytes(1, 2, 3, 4, 5));
});

test("file disk: reports a full disk on file creation, before a write and during a write", async (t) => {
  for (const code of ["ENOSPC", "EDQUOT"]) {
    const real = calls({});
    let room = 0;
    let mayOpen = false;
    const narrow = calls({
      open: (path, flags, mode, callback) =>
        mayOpen
          ? real.open(path, flags, mode, callback)
          : setImmediate(callback, failure(code), -1),
      writev: (descriptor, buffers, position, callback) => {
        const some = Buffer.concat(buffers).subarray(0, room);
        if (room === 0) return void setImmediate(callback, failure(code), 0);
        room -= some.length;
        real.writev(descriptor, [some], position, callback);
      },
    });
    const disk = open(t, { calls: narrow });
    assert.equal(await append(disk, "log", bytes(1)), "full");
    assert.deepEqual(disk.list(), []);
    mayOpen = true;
    assert.equal(await append(disk, "log", bytes(1)), "full");
    room = 4;
    assert.equal(await append(disk, "log", bytes(1, 2)), "done");
    assert.equal(await append(disk, "log", bytes(3), bytes(4, 5)), "full");
    assert.deepEqual(fs.readFileSync(join(disk.path, "log")), Buffer.of(1, 2));
    room = 9;
    assert.equal(await append(disk, "log", bytes(6)), "done");
    assert.deepEqual(disk.read("log", 0, 99), bytes(1, 2, 6));
    assert.equal(disk.problem, undefined);
  }
});

test("file disk: after the first failure, operations return the same error without system calls", async (t) => {
  const failing: readonly (readonly [Partial<FileSyscalls>, RegExp])[] = [
    [
      { fdatasync: (_, callback) => void setImmediate(callback, failure("EIO")) },
      /sync .*log \(EIO.*device/,
    ],
    [
      { writev: (_, __, ___, callback) => void setImmediate(callback, failure("EROFS"), 0) },
      /write .*log \(EROFS.*read-only/,
    ],
    [
      { writev: (_, __, ___, callback) => void setImmediate(callback, null, 0) },
      /write .*log \(the system wrote no bytes/,
    ],
    [
      { open: (_, __, ___, callback) => void setImmediate(callback, failure("EMFILE"), -1) },
      /open .*log \(EMFILE.*ulimit/,
    ],
    [
      {
        writev: (_, __, ___, callback) => void setImmediate(callback, failure("ENOSPC"), 0),
        ftruncate: (_, __, callback) => void setImmediate(callback, failure("EIO")),
      },
      /truncate .*log \(EIO/,
    ],
    // The first sync also syncs the directory.
    [{ fsync: (_, callback) => void setImmediate(callback, failure("EIO")) }, /sync .*gramme-disk/],
  ];
  for (const [replaced, expected] of failing) {
    if (replaced.fsync !== undefined && !SYNCS_DIRECTORIES) continue;
    let count = 0;
    const watched = Object.entries(calls(replaced)).map(([name, call]) => {
      const counted = (...provided: unknown[]): unknown => {
        if (name !== "close") count++;
        return (call as (...args: unknown[]) => unknown)(...provided);
      };
      return [name, counted];
    });
    const disk = open(t, { calls: Object.fromEntries(watched) as FileSyscalls });
    // An append that is combined with a sync needs no fdatasync.
    if (replaced.fdatasync !== undefined) await append(disk, "log", bytes(0));
    const answers = Promise.all([append(disk, "log", bytes(1)), sync(disk, "log")]);
    const problem = (await answers)[1] as DiskError;
    assert.match(problem.problem, expected);
    assert.equal(disk.problem, problem);
    const before = count;
    assert.equal(await append(disk, "log", bytes(2)), problem);
    assert.equal(await sync(disk, "log"), problem);
    assert.equal(await remove(disk, "log"), problem);
    assert.equal(await append(disk, "other", bytes(2)), problem);
    assert.equal(count, before);
  }
});

test("file disk: reports a read error as UNREADABLE, not as missing bytes", async (t) => {
  let isBroken = false;
  const real = calls({});
  const broken = calls({
    readSync: (...provided) => {
      if (isBroken) throw failure("EIO");
      return real.readSync(...provided);
    },
  });
  const disk = open(t, { calls: broken });
  await append(disk, "log", bytes(1, 2, 3));
  isBroken = true;
  assert.equal(disk.read("log", 0, 3), UNREADABLE);
  assert.deepEqual(disk.read("log", 3, 3), bytes());
  isBroken = false;
  assert.deepEqual(disk.read("log", 0, 3), bytes(1, 2, 3));
  const elsewhere = open(t, {}, disk.path);
  fs.unlinkSync(join(disk.path, "log"));
  assert.equal(elsewhere.read("log", 0, 3), UNREADABLE);
});

test("file disk: syncs the directory only after a file is created or deleted", async (t) => {
  if (!SYNCS_DIRECTORIES) return t.skip("Windows cannot sync a directory");
  const synced: string[] = [];
  const real = calls({});
  const watched = calls({
    fsync: (descriptor, callback) => {
      synced.push(fs.fstatSync(descriptor).isDirectory() ? "directory" : "file");
      real.fsync(descriptor, callback);
    },
    fdatasync: (descriptor, callback) => {
      synced.push("data");
      real.fdatasync(descriptor, callback);
    },
  });
  const disk = open(t, { calls: watched });
  const since = (): string[] => synced.splice(0);
  await append(disk, "a", bytes(1));
  assert.deepEqual(since(), []);
  await sync(disk, "a");
  assert.deepEqual(since(), ["data", "directory"]);
  await append(disk, "a", bytes(1));
  await sync(disk, "a");
  assert.deepEqual(since(), ["data"]);
  await remove(disk, "a", 1);
  assert.deepEqual(since(), ["file"]);
  await append(disk, "b", bytes(1));
  await sync(disk, "a");
  assert.deepEqual(since(), ["directory"]);
  await remove(disk, "b");
  assert.deepEqual(since(), []);
  await sync(disk, "b");
  await sync(disk, "b");
  assert.deepEqual(since(), ["directory"]);
});

test("file disk: limits open descriptors and never evicts that of a busy file", async (t) => {
  const opened = new Set<number>();
  let openMax = 0;
  const stalled: (() => void)[] = [];
  const real = calls({});
  const record = (descriptor: number): number => {
    opened.add(descriptor);
    openMax = Math.max(openMax, opened.size);
    return descriptor;
  };
  const watched = calls({
    open: (path, flags, mode, callback) =>
      real.open(path, flags, mode, (error, descriptor) => callback(error, record(descriptor))),
    openSync: (path, flags) => record(real.openSync(path, flags)),
    close: (descriptor, callback) => {
      opened.delete(descriptor);
      real.close(descriptor, callback);
    },
    writev: (descriptor, buffers, position, callback) => {
      if (buffers[0]![0] !== 255) return real.writev(descriptor, buffers, position, callback);
      stalled.push(() => real.writev(descriptor, buffers, position, callback));
    },
  });
  const disk = open(t, { calls: watched, descriptorsMax: 4 });
  for (let i = 0; i < 30; i++) await append(disk, `f${i}`, bytes(i, i + 1));
  assert.ok(openMax <= 4, `${openMax} open`);
  const slow = append(disk, "slow", bytes(255));
  while (stalled.length === 0) await new Promise(setImmediate);
  for (let i = 0; i < 30; i++) assert.deepEqual(disk.read(`f${i}`, 0, 2), bytes(i, i + 1));
  for (let i = 0; i < 30; i++) {
    assert.equal(await sync(disk, `f${i}`), "done");
    assert.deepEqual(disk.read(`f${i}`, 1, 9), bytes(i + 1));
  }
  stalled[0]!();
  assert.equal(await slow, "done");
  assert.deepEqual(disk.read("slow", 0, 9), bytes(255));
  assert.ok(openMax <= 4, `${openMax} open`);
});

test("file disk: leaks no descriptor when a read and an append open a file concurrently", async (t) => {
  const path = temporaryDirectory(t);
  fs.writeFileSync(join(path, "log"), Buffer.of(1, 2));
  let openCount = 0;
  const real = calls({});
  const disk = new FileDisk(path, {
    calls: calls({
      open: (...provided) => {
        openCount++;
        real.open(...provided);
      },
      openSync: (...provided) => {
        openCount++;
        return real.openSync(...provided);
      },
      close: (descriptor, callback) => {
        openCount--;
        real.close(descriptor, callback);
      },
    }),
  });
  const appending = append(disk, "log", bytes(3));
  assert.deepEqual(disk.read("log", 0, 9), bytes(1, 2));
  assert.equal(await appending, "done");
  assert.deepEqual(disk.read("log", 0, 9), bytes(1, 2, 3));
  assert.equal(openCount, 1);
  await answered<unknown>((callback) => disk.close(callback));
  assert.equal(
    openCount,
    SYNCS_DIRECTORIES ? -1 : 0,
    "the directory descriptor, whose open was not counted, is closed too",
  );
});

test("file disk: a read during a delete returns the whole file or nothing", async (t) => {
  const disk = open(t);
  await append(disk, "log", numbered(100));
  const removing = remove(disk, "log");
  let isDone = false;
  void removing.then(() => (isDone = true));
  while (!isDone) {
    const read = disk.read("log", 0, 200);
    assert.ok(read.length === 100 || read.length === 0);
    await new Promise(setImmediate);
  }
  assert.deepEqual(disk.list(), []);
  assert.deepEqual(fs.readdirSync(disk.path), []);
});

test("file disk: close waits for pending operations and rejects later ones", async (t) => {
  const disk = new FileDisk(temporaryDirectory(t));
  const results: string[] = [];
  disk.append("log", [bytes(1)], () => results.push("append"));
  disk.sync("log", () => results.push("sync"));
  assert.equal(await answered<"done" | DiskError>((callback) => disk.close(callback)), "done");
  assert.deepEqual(results, ["append", "sync"]);
  assert.throws(() => disk.read("log", 0, 1), /closed/);
  const late = (await append(disk, "log", bytes(2))) as DiskError;
  assert.match(late.problem, /closed before/);
  const inside = new FileDisk(temporaryDirectory(t));
  await new Promise((resolve) => inside.append("log", [], () => inside.close(resolve)));
});

test("file disk: EMFILE or EACCES on a read stops the disk", async (t) => {
  for (const code of ["EMFILE", "EACCES"]) {
    const failing = calls({
      readSync: () => {
        throw failure(code);
      },
    });
    const disk = open(t, { calls: failing });
    await append(disk, "log", bytes(1, 2, 3));
    assert.equal(disk.read("log", 0, 3), UNREADABLE);
    assert.match(((await append(disk, "log", bytes(4))) as DiskError).problem, /could not read/);
  }
});

test("file disk: a callback that throws does not affect other operations", async (t) => {
  const thrown: unknown[] = [];
  const real = calls({});
  const catching = calls({
    writev: (descriptor, buffers, position, callback) =>
      real.writev(descriptor, buffers, position, (error, written) => {
        try {
          callback(error, written);
        } catch (bug) {
          thrown.push(bug);
        }
      }),
  });
  const disk = open(t, { calls: catching });
  const bug = new Error("bug in the caller");
  disk.append("log", [bytes(1)], () => {
    throw bug;
  });
  assert.equal(await append(disk, "log", bytes(2)), "done");
  assert.deepEqual(thrown, [bug]);
  assert.deepEqual(disk.read("log", 0, 9), bytes(1, 2));
});

test("file disk: asserts on invalid file names and path traversal", (t) => {
  const disk = open(t);
  for (const name of ["", ".", "..", ".lock", "a/b", "../a", "a\0b"]) {
    assert.throws(() => disk.sync(name, () => {}), /is not a valid file name/);
    assert.deepEqual(disk.read(name, 0, 1), bytes());
  }
});

test("file disk: rejects a path that is not a directory, naming the path and a remedy", (t) => {
  const path = join(temporaryDirectory(t), "file");
  fs.writeFileSync(path, "");
  // Windows reports a path below a file as missing.
  for (const wrong of process.platform === "win32" ? [path] : [path, join(path, "below")]) {
    assert.throws(
      () => new FileDisk(wrong),
      (error) => {
        assert.ok(error instanceof DirectoryError);
        assert.equal(error.path, wrong);
        assert.match(error.message, /not a directory.*specify a directory/);
        return true;
      },
    );
  }
});

test("file disk: reads from a read-only file system", async (t) => {
  const path = temporaryDirectory(t);
  fs.writeFileSync(join(path, "a"), "text");
  const openSync: FileSyscalls["openSync"] = (file, flags) => {
    if (flags !== fs.constants.O_RDONLY) throw failure("EROFS");
    return fs.openSync(file, flags);
  };
  const disk = open(t, { calls: calls({ openSync }) }, path);
  assert.deepEqual(disk.read("a", 0, 9), new Uint8Array(Buffer.from("text")));
  assert.equal(disk.problem, undefined);
});

test("file disk: rejects a directory without permission, naming the path and a remedy", (t) => {
  const path = temporaryDirectory(t);
  const own = process.getuid?.();
  if (own === undefined) return t.skip("this system has no user IDs");
  fs.chmodSync(path, own === 0 ? 0o700 : 0o500);
  const program = `
    // Root bypasses permission checks, so switch to another user after loading the module.
    const { FileDisk } = await import(${JSON.stringify(new URL("file-disk.js", import.meta.url))});
    if (process.getuid() === 0) process.setuid(65534);
    try { new FileDisk(${JSON.stringify(path)}) } catch (error) { console.log(error.message) }`;
  const output = execFileSync(process.execPath, ["--input-type=module", "-e", program]).toString();
  assert.ok(output.includes(path));
  assert.match(output, /EACCES.*give the user of this process .*read and write permission/);
});

test("file disk: a resize writes zeros or truncates, and reports a full disk", async (t) => {
  let isFull = false;
  const real = calls({});
  const filling = calls({
    writevSync: (...provided) => {
      if (isFull) throw failure("ENOSPC");
      return real.writevSync(...provided);
    },
  });
  const disk = open(t, { calls: filling });
  await append(disk, "reserve", bytes(1, 2));
  assert.equal(disk.resize("reserve", 300_000), true);
  assert.ok(fs.statSync(join(disk.path, "reserve")).size === 300_000);
  assert.equal(disk.resize("reserve", 3), true);
  isFull = true;
  assert.equal(disk.resize("reserve", 4), false);
  assert.deepEqual([disk.read("reserve", 0, 9), disk.problem], [bytes(1, 2, 0), undefined]);
});
