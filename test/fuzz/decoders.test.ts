/**
 * Fuzzes the decoders of untrusted client input with mutated and random bytes. Each decoder must
 * accept or cleanly reject the input, and must not produce anything much larger than it.
 * `src/core/wire/fuzz.test.ts` covers the frame decoders.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GrammeError } from "#src/client/request/gramme-error.ts";
import { Random } from "#src/core/base/random.ts";
import { parseSipKey } from "#src/core/base/siphash.ts";
import { bytesToBinary, utf8Encode } from "#src/core/base/utf8.ts";
import { decodeRecord, encodeRecord } from "#src/core/model/causality/record-codec.ts";
import { EMPTY_RECORD, type CausalRecord } from "#src/core/model/causality/record.ts";
import { openContext, sealContext } from "#src/core/model/causality/sealed-context.ts";
import {
  type CrdtMutation,
  decodeMutation,
  encodeMutation,
} from "#src/core/model/crdt/mutation.ts";
import { decodeQuery, encodeQuery } from "#src/core/model/crdt/query.ts";
import { runQuery } from "#src/core/model/crdt/run-query.ts";
import { visibleParts } from "#src/core/model/crdt/stored-parts.ts";
import { INPUTS, MARGIN, Mutator } from "#src/core/wire/mutator.test.ts";
import { BATCH_BODY } from "#src/gateway/http/batch-route.ts";
import { parseJsonBody } from "#src/gateway/http/json-body.ts";
import { HttpError } from "#src/gateway/http/http-error.ts";
import { Router } from "#src/gateway/http/router.ts";
import { ROUTES } from "#src/gateway/http/routes.ts";
import { CommandReader } from "#src/gateway/redis/resp/command-reader.ts";
import { applyMutation, viewOfRow } from "#src/core/model/crdt/single-row.test.ts";

/** Returns true if the input was well formed. */
type Decoding = (input: Uint8Array) => boolean;

const SECRET = parseSipKey(new Uint8Array(16));
const AUTHOR = { high: 1, low: 2, epoch: 3, n: 1, wallMs: 1_000 };
const MUTATION: CrdtMutation = {
  dataType: "hash",
  steps: [
    { kind: "put", path: "fa", value: utf8Encode("12"), when: "always" },
    { kind: "add", path: "fb", amount: 2, arithmetic: "integer" },
    { kind: "add", path: "fb", amount: "9007199254740993", arithmetic: "exact" },
    { kind: "expire-after", ms: 5_000 },
    { kind: "ensure-expiry", ms: 5_000 },
    { kind: "require", when: "if-present" },
    { kind: "remove", path: "fa" },
    { kind: "put-score", path: "fb", value: utf8Encode("3"), when: "always", only: "less" },
    { kind: "pop", select: { kind: "sample", count: 1, seed: 1 }, claimMs: 1 },
    { kind: "remove-range", range: { by: "name", min: { name: "a", isOpen: true } } },
    { kind: "replace", value: utf8Encode("v"), ttlMs: 5_000 },
  ],
};
/** A push needs a mutation of its own, because a hash rejects it. */
const PUSH: CrdtMutation = {
  dataType: undefined,
  steps: [{ kind: "clear" }, { kind: "push", end: "last", value: utf8Encode("v") }],
};
const APPEND: CrdtMutation = {
  dataType: "stream",
  steps: [
    { kind: "trim", maxLength: 3, minId: 7n },
    { kind: "append", id: 7n, value: utf8Encode("v") },
  ],
};
const RECORD = (applyMutation(EMPTY_RECORD, MUTATION, AUTHOR) as { delta: CausalRecord }).delta;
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
  encodeQuery({ dataType: "set", paths: ["ma", "mb"] }),
  encodeQuery({ dataType: "hash", select: { kind: "page", cursor: 0, count: 10 } }),
  encodeQuery({
    dataType: "hash",
    select: { kind: "range", range: { by: "rank", start: 0, stop: -1 } },
  }),
  encodeQuery({
    dataType: undefined,
    select: { kind: "range", range: { by: "score", max: { score: 1, name: "a" } } },
  }),
];
fuzz("queries", QUERIES, (input) => {
  const query = decodeQuery(input);
  return query !== undefined && !("code" in runQuery(viewOfRow(RECORD, 0), query));
});

fuzz("mutations", [MUTATION, PUSH, APPEND].map(encodeMutation), (input) => {
  const mutation = decodeMutation(input);
  const changed = mutation && applyMutation(RECORD, mutation, { ...AUTHOR, n: 9 });
  if (changed === undefined || "code" in changed) return false;
  assert.ok(
    decodeRecord(encodeRecord(RECORD.join(changed.delta))),
    "the mutation produced an undecodable record",
  );
  return true;
});

fuzz("records", [encodeRecord(RECORD)], (input) => {
  const record = decodeRecord(input);
  if (record !== undefined) visibleParts(RECORD.join(record), "hash", 0);
  return record !== undefined;
});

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
