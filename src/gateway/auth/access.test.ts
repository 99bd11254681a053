import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Buckets } from "../../client/api/buckets.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { temporaryDirectory } from "../../server/disk/temporary-directory.test.ts";
import { startStandaloneNode } from "../../server/lifecycle/standalone-node.ts";
import { formatGrant, type Grant, parseGrant } from "./grant.ts";
import { AuthorizedBackend } from "./authorized-backend.ts";
import { generateToken, hashToken, type Token } from "./token.ts";
import { TokenFile, TokenFileError, writeTokens } from "./token-file.ts";

test("grants are read as they are written, and nothing else is one", () => {
  for (const scope of ["read *", "write carts/*", "read carts/user:7*", "admin"]) {
    const grant = parseGrant(scope);
    assert.ok(!("problem" in grant), scope);
    assert.equal(formatGrant(grant), scope);
  }
  for (const scope of ["", "read", "read carts", "write carts/*x", "delete *", "admin *"]) {
    assert.ok("problem" in parseGrant(scope), scope);
  }
});

test("a token lets in whom it names, to what it allows, until it is taken back", async (t) => {
  const path = join(temporaryDirectory(t), "tokens");
  const secret = generateToken("shop");
  const shop = tokenOf("shop", secret, ["read carts/*", "write carts/user:*"]);
  const old = tokenOf("old", generateToken("old"), ["read *"], Date.now() - 1);
  writeTokens(path, [shop, old]);
  const errors: string[] = [];
  const file = new TokenFile(path, (problem) => errors.push(problem));
  assert.equal(file.find(generateToken("shop")), undefined, "another word with the same name");
  assert.equal(file.find("shop"), undefined);
  assert.equal(file.find(generateToken("old")), undefined);
  const token = file.find(secret)!;
  assert.deepEqual(token, shop);

  const { host } = await startStandaloneNode();
  try {
    const db = new Buckets(new AuthorizedBackend(host, file, token), () => []);
    const carts = db.bucket("carts");
    await carts.put("user:7", ["book"]);
    assert.deepEqual(await carts.get("user:7"), ["book"]);
    assert.equal(await carts.get("other"), undefined);
    await assert.rejects(carts.delete("other"), isForbidden);
    await assert.rejects(carts.counter("visits").add(), isForbidden);
    await assert.rejects(db.get("user:7"), isForbidden);

    writeFileSync(path, "{");
    await sleep(1_100);
    assert.deepEqual(await carts.get("user:7"), ["book"], "half a file shuts nobody out");
    assert.match(errors.join(), /is no JSON document$/);
    writeTokens(path, []);
    await sleep(1_100);
    await assert.rejects(carts.get("user:7"), isForbidden);
  } finally {
    await host.close();
  }
});

test("a file of tokens that is none says which field is wrong", (t) => {
  const path = join(temporaryDirectory(t), "tokens");
  const fail: readonly [unknown, RegExp][] = [
    [[], /must hold an object/],
    [{ "a b": {} }, /"a b" is no name/],
    [{ a: { hash: "1" } }, /needs a hash/],
    [{ a: { hash: "0".repeat(64), grants: ["eat *"] } }, /a grant is written as/],
    [{ a: { hash: "0".repeat(64), grants: [], user: "x" } }, /has a field user/],
    [{ a: { hash: "0".repeat(64), grants: [], expires: "soon" } }, /expires at no time/],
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
