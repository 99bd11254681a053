import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { binaryToBytes, bytesToBinary } from "../../../core/base/utf8.ts";
import { COMMAND_ARGS_MAX, type CommandLimits, CommandReader } from "./command-reader.ts";

const LIMITS: CommandLimits = { argsMax: 1_000, argBytesMax: 2_000, commandBytesMax: 70_000 };

/** Parses the chunks. Returns each command as a list of binary strings, followed by any error. */
function read(chunks: readonly Uint8Array[], limits = LIMITS): unknown[] {
  const reader = new CommandReader(limits);
  const found: unknown[] = [];
  for (const chunk of chunks) {
    reader.push(chunk);
    for (let args = reader.next(); args !== undefined; args = reader.next()) {
      found.push(args.map((arg) => bytesToBinary(arg)));
    }
  }
  if (reader.problem !== undefined) found.push(reader.problem);
  return found;
}

function readText(text: string): unknown[] {
  return read([binaryToBytes(text)]);
}

function encode(args: readonly Uint8Array[]): string {
  const bulks = args.map((arg) => `$${arg.length}\r\n${bytesToBinary(arg)}\r\n`);
  return `*${args.length}\r\n${bulks.join("")}`;
}

function cut(bytes: Uint8Array, cuts: readonly number[]): Uint8Array[] {
  const places = cuts.map((place) => place % (bytes.length + 1)).toSorted((a, b) => a - b);
  const ends = [...places, bytes.length];
  return ends.map((end, index) => bytes.slice(ends[index - 1] ?? 0, end));
}

test("command reader: parses multibulk and inline commands and skips empty ones", () => {
  assert.deepEqual(
    readText("*2\r\n$3\r\nGET\r\n$1\r\nk\r\n\r\n*0\r\n*-1\r\nPING  you\r\n\nECHO x\n"),
    [
      ["GET", "k"],
      ["PING", "you"],
      ["ECHO", "x"],
    ],
  );
});

test("command reader: parses quoted inline arguments", () => {
  assert.deepEqual(readText(`SET "a b" 'it\\'s \\n' "\\x41\\n\\"" ""\r\n`), [
    ["SET", "a b", "it's \\n", 'A\n"', ""],
  ]);
  for (const line of ['SET "a', "SET 'a", 'SET "a"b']) {
    assert.deepEqual(readText(`${line}\r\n`), ["unbalanced quotes in request"]);
  }
});

test("command reader: stops at malformed input with the Redis error text", () => {
  const problems = [
    ["*x\r\n", "invalid multibulk length"],
    ["*1001\r\n", "invalid multibulk length"],
    ["*99999999999999999999\r\n", "invalid multibulk length"],
    ["*1\r\n:3\r\n", "expected '$', got ':'"],
    ["*1\r\n$-1\r\n", "invalid bulk length"],
    ["*1\r\n$2001\r\n", "invalid bulk length"],
    ["*1\r\n$1\r\nabc", "invalid bulk length"],
    [`*40\r\n${"$2000\r\n".concat("x".repeat(2_000), "\r\n").repeat(40)}`, "invalid bulk length"],
    ["POST / HTTP/1.1\r\n", "this is not an HTTP server"],
    ["Host: localhost:6379\r\n", "this is not an HTTP server"],
    ["x".repeat(70_000), "too big inline request"],
    [`*${"1".repeat(70_000)}`, "too big mbulk count string"],
    [`*1\r\n$${"1".repeat(70_000)}`, "too big bulk count string"],
  ] as const;
  for (const [text, problem] of problems) {
    assert.deepEqual(readText(`${text}PING\r\nPING\r\n`), [problem], text.slice(0, 40));
  }
});

test("command reader: returns the same commands however the input is chunked", async () => {
  const arg = fc.uint8Array({ maxLength: 40 });
  const command = fc.oneof(
    fc.array(arg, { minLength: 1, maxLength: 5 }).map(encode),
    fc.constantFrom("PING\r\n", "\r\n", 'SET k "a b"\n', "*0\r\n", "*x\r\n", "*1\r\n$1\r\nabc"),
  );
  await fc.assert(
    fc.property(
      fc.array(command, { maxLength: 6 }),
      fc.array(fc.nat(), { maxLength: 12 }),
      (all, cuts) => {
        const bytes = binaryToBytes(all.join(""));
        assert.deepEqual(read(cut(bytes, cuts)), read([bytes]));
      },
    ),
    { numRuns: 300 },
  );
});

test("command reader: survives random input and does not allocate for a huge declared length", async () => {
  const piece = fc.oneof(
    fc.uint8Array({ maxLength: 30 }).map((bytes) => bytesToBinary(bytes)),
    fc.constantFrom("*", "$", "\r\n", "*3\r\n", "$5\r\n", "-1", "999999999\r\n", '"', "'", "\\x"),
  );
  await fc.assert(
    fc.property(
      fc.array(piece, { maxLength: 20 }),
      fc.array(fc.nat(), { maxLength: 6 }),
      (all, cuts) => {
        read(cut(binaryToBytes(all.join("")), cuts), {
          argsMax: 1_000_000,
          argBytesMax: 2 ** 40,
          commandBytesMax: 2 ** 41,
        });
      },
    ),
    { numRuns: 500 },
  );
});

test("command reader: counts queued bytes and parses them in order", () => {
  const reader = new CommandReader(LIMITS);
  for (const text of ["PING 1\r\nPI", "NG 2\r\n", "PING 3\r\n"]) reader.push(binaryToBytes(text));
  assert.equal(reader.waitingBytes, 24);
  // Each of the two chunks behind the first is also charged for its object.
  assert.equal(reader.bufferedBytes, 24 + 2 * 256);
  const seen = Array.from({ length: 3 }, () => bytesToBinary(reader.next()![1]!));
  assert.deepEqual([seen, reader.next(), reader.waitingBytes], [["1", "2", "3"], undefined, 0]);
});

test("command reader: counts an incomplete command by received bytes, not by declared length", () => {
  const reader = new CommandReader(LIMITS);
  reader.push(binaryToBytes("*3\r\n$1\r\na\r\n$2000\r\nabc"));
  assert.equal(reader.next(), undefined);
  assert.ok(reader.bufferedBytes > 0 && reader.bufferedBytes < 2_000, `${reader.bufferedBytes}`);
  reader.push(binaryToBytes(`${"x".repeat(1_997)}\r\n$0\r\n\r\n`));
  assert.equal(reader.next()?.length, 3);
  assert.equal(reader.bufferedBytes, 0);
});

test("command reader: keeps chunk order when a chunk arrives just as another is exhausted", () => {
  const reader = new CommandReader({ argsMax: 1, argBytesMax: 1, commandBytesMax: 100 });
  const send = (line: string): void => reader.push(Buffer.from(`${line}\r\n`));
  const name = (): string => String.fromCharCode(...reader.next()![0]!);
  send("a");
  send("b");
  assert.equal(name(), "a");
  send("c");
  assert.deepEqual([name(), name()], ["b", "c"]);
});

test("command reader: it keeps only enough arguments of a very long command to refuse it", () => {
  const count = 2 * COMMAND_ARGS_MAX;
  const text = `*${count}\r\n${"$1\r\nx\r\n".repeat(count)}PING\r\n`;
  const limits = { ...LIMITS, argsMax: count, commandBytesMax: Infinity };
  const lengths = read([binaryToBytes(text)], limits).map((args) => (args as string[]).length);
  assert.deepEqual(lengths, [COMMAND_ARGS_MAX + 1, 1]);
});
