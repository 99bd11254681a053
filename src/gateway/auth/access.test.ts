import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Buckets } from "../../client/api/buckets.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { callOf } from "../../core/commands/command.ts";
import { CLEAR_SIGNATURE } from "../../core/commands/signatures.ts";
import { ABSENT_VERSION } from "../../core/model/crdt/key-version.ts";
import { keyOf } from "../../core/model/keys/key.ts";
import { type AtomicBatch, commandItem } from "../../core/protocol/atomic-batch.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import type { CallOutcome } from "../../core/retry/call-outcome.ts";
import { LOCAL_CLIENT } from "../../core/protocol/request-client.ts";
import { checkBulkPermission } from "../../server/admin/bulk-permissions.ts";
import { temporaryDirectory } from "../../server/disk/temporary-directory.fixture.ts";
import { startStandaloneNode } from "../../server/lifecycle/standalone-node.ts";
import { formatGrant, type Grant, parseGrant } from "../../net/auth/grant.ts";
import { AuthorizedBackend } from "./authorized-backend.ts";
import { generateToken, hashToken, type Token } from "../../net/auth/token.ts";
import { TokenFile, TokenFileError, writeTokens } from "../../net/auth/token-file.ts";
import { TokenAccess } from "../../net/auth/token-access.ts";

test("grants: valid grants round-trip and invalid ones are rejected", () => {
  const named = [
    "queue a",
    "enqueue a",
    "declare a",
    "declare a-*",
    "declare *",
    "group a",
    "group *",
  ];
  for (const scope of [
    "read *",
    "write carts/*",
    "read carts/user:7*",
    "monitor",
    "admin",
    ...named,
  ]) {
    const grant = parseGrant(scope);
    assert.ok(!("problem" in grant), scope);
    assert.equal(formatGrant(grant), scope);
  }
  for (const scope of ["", "read", "read carts", "write carts/*x", "delete *", "admin *"]) {
    assert.ok("problem" in parseGrant(scope), scope);
  }
  for (const scope of ["queue *", "enqueue a*", "declare a/*", "declare ", "group a*b"]) {
    assert.ok("problem" in parseGrant(scope), scope);
  }
});

test("tokens: a grant for a consumer cannot cover one with a longer name", () => {
  for (const prefix of ["_consumers/a/idx", "_consumers/a"]) {
    const { problem } = parseGrant(`read ${prefix}*`) as { problem: string };
    assert.ok(problem.endsWith(`use "read ${prefix}/*"`), problem);
    assert.deepEqual(parseGrant(`read ${prefix}/*`), { permission: "read", prefix: `${prefix}/` });
  }
});

test("tokens: the grant of a consumer cannot change what the status says of a backup", (t) => {
  const path = join(temporaryDirectory(t), "tokens");
  const token = tokenOf("shop", generateToken("shop"), ["read a/*", "write _consumers/a/*"]);
  writeTokens(path, [token]);
  const access = new TokenAccess(new TokenFile(path, () => {}), token, { client: LOCAL_CLIENT });
  const query = { journal: "a", author: "", after: 0, bytesMax: 0, prefix: "" } as const;
  const codes = ["indexer", "backup"].map((consumer) => {
    const report = { leaseMs: 0, consumer, consumerTime: 1, waits: false };
    return checkBulkPermission(access, { kind: "journal-request", ...query, ...report })?.code;
  });
  assert.deepEqual(codes, [undefined, "FORBIDDEN"]);
});

test("tokens: a batch across partitions needs a grant for each write, check and claim", async (t) => {
  const path = join(temporaryDirectory(t), "tokens");
  const token = tokenOf("shop", generateToken("shop"), [
    "read own/*",
    "write own/*",
    "read shown/*",
    "write hidden/*",
  ]);
  writeTokens(path, [token]);
  const access = new TokenAccess(new TokenFile(path, () => {}), token, { client: LOCAL_CLIENT });
  const node = await startStandaloneNode();
  t.after(() => node.host.close());
  const backend = new AuthorizedBackend(node.host, access);
  const key = keyOf("own", "a");
  const codeOf = async (parts: Partial<AtomicBatch>): Promise<string> => {
    const body = { checks: [{ key, version: ABSENT_VERSION }], items: [], ...parts };
    const request = clientRequest({ operation: "batch", key, body });
    const outcome = await new Promise<CallOutcome>((resolve) => backend.submit(request, resolve));
    return outcome.kind === "failed" ? outcome.code : "ok";
  };
  const turn = { id: 1, isRerun: false, waitedMs: 0, turnMs: 0 };
  const codesIn = async (bucket: string): Promise<string[]> => {
    const other = keyOf(bucket, "b");
    return [
      await codeOf({ items: [commandItem(other, callOf(CLEAR_SIGNATURE, undefined))] }),
      await codeOf({
        checks: [key, other].map((each) => ({ key: each, version: ABSENT_VERSION })),
      }),
      await codeOf({ claim: [other], turn }),
    ];
  };
  // A claim returns the values of its checks as a conflict.
  assert.deepEqual(await codesIn("own"), ["ok", "ok", "CONFLICT"]);
  assert.deepEqual(await codesIn("shown"), ["FORBIDDEN", "ok", "FORBIDDEN"]);
  assert.deepEqual((await codesIn("hidden")).slice(1), ["FORBIDDEN", "CONFLICT"]);
});

test("tokens: a token allows only its grants, until it is revoked", async (t) => {
  const path = join(temporaryDirectory(t), "tokens");
  const secret = generateToken("shop");
  const shop = tokenOf("shop", secret, ["read carts/*", "write carts/user:*", "write logs/*"]);
  const old = tokenOf("old", generateToken("old"), ["read *"], Date.now() - 1);
  writeTokens(path, [shop, old]);
  const errors: string[] = [];
  const file = new TokenFile(path, (event) => {
    if (event.kind === "reload-failed") errors.push(event.problem);
  });
  assert.equal(
    file.find(generateToken("shop")),
    undefined,
    "a different secret with the same name must not match",
  );
  assert.equal(file.find("shop"), undefined);
  assert.equal(file.find(generateToken("old")), undefined);
  const token = file.find(secret)!;
  assert.deepEqual(token, shop);

  const { host } = await startStandaloneNode();
  try {
    const access = new TokenAccess(file, token, { client: LOCAL_CLIENT });
    const backend = new AuthorizedBackend(host, access);
    const db = new Buckets(backend, () => [], { confirm: () => Promise.resolve() });
    const carts = db.bucket("carts");
    await carts.put("user:7", ["book"]);
    assert.deepEqual(await carts.get("user:7"), ["book"]);
    assert.equal(await carts.get("other"), undefined);
    await assert.rejects(carts.delete("other"), isForbidden);
    await assert.rejects(carts.counter("visits").add(), isForbidden);
    await assert.rejects(db.get("user:7"), isForbidden);
    const own = { type: "put", key: "user:{7}", value: 1 } as const;
    await carts.atomicBatch([own], { checks: [{ key: "other{7}", ifAbsent: true }] });
    await assert.rejects(carts.atomicBatch([own, { ...own, key: "other{7}" }]), isForbidden);
    assert.equal(await carts.transaction((tx) => tx.memberSet("other").size()), 0);
    const logs = db.bucket("logs");
    const both = logs.transaction((tx) => {
      tx.put("both", 1);
      tx.in(db.bucket("locks")).put("both", 1);
    });
    await assert.rejects(both, isForbidden);
    await logs.put("k", "secret");
    await assert.rejects(logs.put("k", "guess", { ifAbsent: true }), isForbidden);

    writeFileSync(path, "{");
    await sleep(1_100);
    assert.deepEqual(
      await carts.get("user:7"),
      ["book"],
      "a truncated file must leave the previous tokens valid",
    );
    assert.match(errors.join(), /is not valid JSON at line 1, column 2$/);
    writeTokens(path, []);
    await sleep(1_100);
    await assert.rejects(carts.get("user:7"), isForbidden);
  } finally {
    await host.close();
  }
});

test("token file: an error names the invalid field", (t) => {
  const path = join(temporaryDirectory(t), "tokens");
  const fail: readonly [unknown, RegExp][] = [
    [[], /must contain a JSON object/],
    [{ "a b": {} }, /"a b" is not a valid token name/],
    [{ a: { hash: "1" } }, /must have a hash/],
    [{ a: { hash: "0".repeat(64), grants: ["eat *"] } }, /a grant must look like/],
    [{ a: { hash: "0".repeat(64), grants: [], user: "x" } }, /has an unknown field user/],
    [
      { a: { hash: "0".repeat(64), grants: [], expires: "soon" } },
      /invalid date in the field expires/,
    ],
    [
      { shop: { hash: "0".repeat(64), secondHash: "0", grants: [] } },
      /secondHash of 64 hex digits/,
    ],
  ];
  for (const [document, message] of fail) {
    writeFileSync(path, JSON.stringify(document));
    assert.throws(() => new TokenFile(path), message);
  }
  assert.throws(() => new TokenFile(`${path}-none`), TokenFileError);
});

function tokenOf(
  name: string,
  secret: string,
  lines: readonly string[],
  expiresMs?: number,
): Token {
  const grants = lines.map((scope) => parseGrant(scope) as Grant);
  return { name, hash: hashToken(secret), grants, expiresMs };
}

function isForbidden(error: unknown): boolean {
  return GrammeError.is(error, "FORBIDDEN");
}
