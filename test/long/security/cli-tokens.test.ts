/** Tests creating, listing and revoking tokens from the CLI. */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gramme } from "../../support/clusters/cli.ts";

test("tokens: a secret is printed once and is not stored in the token file", async () => {
  const dir = mkdtempSync(join(tmpdir(), "gramme-tokens-"));
  const file = ["--file", join(dir, "tokens")];
  try {
    const allowed = ["--allow", "read carts/*", "--allow", "admin", "--ttl", "30d"];
    const made = await gramme(["tokens", "create", "shop", ...allowed, ...file]);
    assert.match(made.stdout, /^gramme_shop_[\w-]{43}\n$/);
    assert.ok(!readFileSync(file[1]!, "utf8").includes(made.stdout.trim()));
    const listed = await gramme(["tokens", "list", ...file, "--json"]);
    const { tokens } = JSON.parse(listed.stdout) as { tokens: unknown };
    const [token] = tokens as { name: string; grants: string[]; expires: string }[];
    assert.deepEqual([token!.name, token!.grants], ["shop", ["read carts/*", "admin"]]);
    const days = (Date.parse(token!.expires) - Date.now()) / 86_400_000;
    assert.ok(days > 29 && days <= 30, `${days} days`);
    assert.equal((await gramme(["tokens", "create", "shop", ...allowed, ...file])).code, 2);
    const revoked = await gramme(["tokens", "revoke", "shop", ...file, "--json"]);
    assert.deepEqual(
      [revoked.code, JSON.parse(revoked.stdout)],
      [0, { name: "shop", revoked: true }],
    );
    assert.equal((await gramme(["tokens", "revoke", "shop", ...file])).code, 1);
  } finally {
    rmSync(dir, { recursive: true });
  }
});
