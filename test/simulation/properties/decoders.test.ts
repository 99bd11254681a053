/**
 * Fuzzes the decoders of untrusted client input with mutated and random bytes. Each decoder must
 * accept or cleanly reject the input, and must not produce anything much larger than it.
 * `test/simulation/properties/wire-fuzz.test.ts` covers the frame decoders.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrammeError } from "#src/client/request/gramme-error.ts";
import { Random } from "#src/core/base/random.ts";
import { parseSipKey } from "#src/core/base/hashes/siphash.ts";
import { bytesToBinary, utf8Encode } from "#src/core/base/utf8.ts";
import { decodeRecord, encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { EMPTY_RECORD, type CausalRecord } from "#src/core/model/causality/record.ts";
import { openContext, sealContext } from "#src/core/model/causality/sealed-context.ts";
import { visibleParts } from "#src/core/model/crdt/stored-parts.ts";
import { INPUTS, MARGIN, Mutator } from "#src/core/wire/mutator.fixture.ts";
import { BATCH_BODY } from "#src/gateway/http/batch-route.ts";
import { parseJsonBody } from "#src/gateway/http/json-body.ts";
import { HttpError } from "#src/gateway/http/http-error.ts";
import { Router } from "#src/gateway/http/router.ts";
import { ROUTES } from "#src/gateway/http/routes.ts";
import { CommandReader } from "#src/gateway/redis/resp/command-reader.ts";
import {
  applyMutation,
  viewOfRow,
  add,
  put,
  expireAfter,
  changing,
  runOf,
} from "#src/core/model/crdt/single-row.fixture.ts";
import { ByteReader, ByteWriter } from "#src/core/base/bytes.ts";
import { callOf, type CommandCall } from "#src/core/commands/command.ts";
import { REPLACE, SET_TTL } from "#src/core/commands/keys.ts";
import { CLAIM } from "#src/core/commands/list-claims.ts";
import { ADD, IMPORT_COUNTER } from "#src/core/commands/numbers.ts";
import {
  READ_PARTS,
  READ_ROWS,
  READ_RANGE,
  POP,
  REMOVE_RANGE,
  IMPORT_PARTS,
  STORE_PARTS,
} from "#src/core/commands/parts.ts";
import { TRIM_STREAM } from "#src/core/commands/streams/entries.ts";
import { commandNamed } from "#src/core/commands/table.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { isUndecodable } from "#src/core/protocol/undecodable-body.ts";
import { commandRequest, clientRequest } from "#src/core/protocol/requests.ts";
import { writeRequest, writeBody } from "#src/core/wire/request-codec.ts";
import { readRequest } from "#src/core/wire/request-decoder.ts";

/** Returns true if the input was well formed. */
type Decoding = (input: Uint8Array) => boolean;

const SECRET = parseSipKey(new Uint8Array(16));
const AUTHOR = { high: 1, low: 2, epoch: 3, n: 1, wallMs: 1_000 };
const CHANGES = changing("hash", [
  put("fa", "12"),
  add("fb", 2),
  add("fb", "9007199254740993", "exact"),
  expireAfter(5_000),
]);
const RECORD = (applyMutation(EMPTY_RECORD, CHANGES, AUTHOR) as { delta: CausalRecord }).delta;
const KEY = keyOf("b", "k");
const HUGE = 2 ** 29;
const router = new Router(ROUTES);
// Most inputs are rejected, and capturing stack traces would dominate the run time.
Error.stackTraceLimit = 0;

const COMMANDS = [
  "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$5\r\nhello\r\n",
  `SET "a\\x41" 'b'\r\n`,
  "*99999\r\n$99999999\r\nab",
];
fuzz("redis commands", COMMANDS, (input) => {
  const reader = new CommandReader({ argsMax: HUGE, argBytesMax: HUGE, commandBytesMax: HUGE });
  const cut = (input[0] ?? 0) % (input.length + 1);
  let bytes = 0;
  for (const piece of [input.subarray(0, cut), input.subarray(cut)]) {
    reader.push(piece);
    for (let args = reader.next(); args !== undefined; args = reader.next()) {
      for (const arg of args) bytes += 1 + arg.length;
    }
  }
  assert.ok(bytes <= input.length && reader.bufferedBytes < 16_384);
  return bytes > 0;
});

fuzz("http paths", ["/v1/kv/a/b%2F%00?r=2&session=true", "/v1/watch/a?prefix=%c3"], (input) => {
  const { pathParams } = router.find("GET", bytesToBinary(input));
  for (const part of Object.values(pathParams)) assert.ok(part.length <= input.length);
  return true;
});

fuzz(
  "http bodies",
  ['{"items":[{"type":"put","key":"a\\"b","value":{"a":[1e9,"\\n"]},"context":"AA"}]}'],
  (input) => {
    return parseJsonBody(input, BATCH_BODY, { hasValues: true }).items.length > 0;
  },
);

fuzz("contexts", [sealContext(SECRET, "b/k", RECORD.context)], (input) => {
  const context = openContext(SECRET, "b/k", input, 100);
  if (context !== undefined) {
    assert.deepEqual(context, RECORD.context, "a forged context was accepted");
  }
  return context !== undefined;
});

const QUERIES = [
  callOf(READ_PARTS, { dataType: "set", names: ["a", "b"] }),
  callOf(READ_ROWS, { dataType: "hash", cursor: 0 }),
  callOf(READ_RANGE, { dataType: "hash", range: { by: "rank", start: 0, stop: -1 } }),
  callOf(READ_RANGE, { dataType: undefined, range: { by: "score", max: { score: 1, name: "a" } } }),
  ...["hmget a b", "hscan 0 MATCH a* COUNT 10"].map(redisCall),
];
fuzz("queries", QUERIES.map(encodeCall), (input) => {
  const call = decodeCall(input);
  return call !== undefined && runOf(call, "origin", 2).proceed(viewOfRow(RECORD, 0)) === undefined;
});

const VALUE = utf8Encode("9007199254740993");
const MUTATIONS = [
  ...["hset a 12 c 3", "hincrby b 2", "hdel a", "pexpire 5000 XX", "set v XX PX 5000"].map(
    redisCall,
  ),
  ...["zadd LT 3 b", "rpush v", "xadd MAXLEN 3 0-7 f v"].map(redisCall),
  callOf(ADD, { dataType: "hash", name: "b", amount: 2, ttlMs: 5_000 }),
  callOf(SET_TTL, { dataType: "hash", ttlMs: 5_000 }),
  callOf(POP, { dataType: "hash", from: 1, count: 1 }),
  callOf(CLAIM, { from: "first", count: 1, claimMs: 1 }),
  callOf(REMOVE_RANGE, {
    dataType: "hash",
    range: { by: "name", min: { name: "a", isOpen: true } },
  }),
  callOf(REPLACE, { value: VALUE, ttlMs: 5_000 }),
  callOf(STORE_PARTS, { dataType: "hash", parts: [["a", VALUE]], mode: "put", expiresAtMs: 5_000 }),
  callOf(IMPORT_PARTS, { dataType: "list", parts: [["", VALUE]], offset: 0, ttlMs: 5_000 }),
  callOf(IMPORT_COUNTER, { total: VALUE, ttlMs: 5_000 }),
  callOf(TRIM_STREAM, { maxLength: 3, minId: 7n }),
];
fuzz("mutations", MUTATIONS.map(encodeCall), (input) => {
  const call = decodeCall(input);
  const accepting = [RECORD, EMPTY_RECORD].filter((record) => {
    const changed = call && applyMutation(record, call, { ...AUTHOR, n: 9 });
    if (changed === undefined || "code" in changed) return false;
    assert.ok(
      decodeRecord(encodeRecord(record.join(changed.delta))),
      "the mutation produced an undecodable record",
    );
    return true;
  });
  return accepting.length > 0;
});

fuzz("records", [encodeRecord(RECORD)], (input) => {
  const record = decodeRecord(input);
  if (record !== undefined) visibleParts(RECORD.join(record), "hash", 0);
  return record !== undefined;
});

function redisCall(line: string): CommandCall {
  const [name, ...operands] = line.split(" ");
  return { command: commandNamed(name!)!, input: operands.map((text) => utf8Encode(text)) };
}

function encodeCall(call: CommandCall): Uint8Array {
  const writer = new ByteWriter();
  writeBody(writer, commandRequest(KEY, call));
  return writer.finish();
}

function decodeCall(value: Uint8Array): CommandCall | undefined {
  const writer = new ByteWriter();
  writeRequest(writer, clientRequest({ operation: "mutate", key: KEY, value }));
  const request = readRequest(new ByteReader(writer.view()));
  return request?.operation === "mutate" && !isUndecodable(request) ? request.body : undefined;
}

function fuzz(name: string, originals: readonly (string | Uint8Array)[], decode: Decoding): void {
  test(`fuzz: ${name}`, () => {
    const bodies = originals.map((each) => (typeof each === "string" ? utf8Encode(each) : each));
    const mutator = new Mutator(new Random(name), bodies);
    let accepted = 0;
    for (let count = 0; count < INPUTS; count++) {
      mutator.next();
      const input = mutator.bytes.subarray(MARGIN, mutator.end);
      try {
        if (decode(input)) accepted++;
      } catch (cause) {
        // The router and the body parser reject input by throwing these errors.
        if (name.startsWith("http") && (cause instanceof HttpError || GrammeError.is(cause))) {
          continue;
        }
        throw new Error(`the decoder threw on ${Buffer.from(input).toString("hex")}`, { cause });
      }
    }
    assert.ok(accepted > INPUTS / 200 && accepted < INPUTS, `${accepted} were well formed`);
  });
}
