/** The flags of `gramme certs`, checked against the certificates that it writes. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { gramme } from "../../support/clusters/cli.ts";

const DAY_MS = 86_400_000;

test("certs: flags set the names and validity of a certificate", async (context) => {
  const dir = mkdtempSync(join(tmpdir(), "gramme-certs-"));
  context.after(() => rmSync(dir, { recursive: true }));
  const certs = async (args: string): Promise<number | null> =>
    (await gramme(["certs", ...args.split(" "), dir])).code;
  const show = async (file: string): Promise<readonly [names: string, days: number]> => {
    const { stdout } = await gramme(["certs", "show", join(dir, file), "--json"]);
    const { names, until } = JSON.parse(stdout) as { names: string[]; until: string };
    return [names.join(), Math.round((Date.parse(until) - Date.now()) / DAY_MS)];
  };
  assert.equal(await certs("init --cluster shop --ttl 100d"), 0);
  assert.equal((await show("ca.crt"))[1], 100);

  assert.equal(await certs("node --id n7"), 0);
  assert.equal(await certs("node --id n7"), 2);
  assert.equal(await certs("node --id n7 --host db7 --ttl 5d --replace"), 0);
  assert.deepEqual(await show("node-n7.crt"), ["URI:gramme:shop/node/n7,DNS:db7", 5]);

  assert.equal(await certs("client --name app"), 0);
  assert.equal(await certs("client --name app"), 2);
  assert.equal(await certs("client --name app --ttl 7d --replace"), 0);
  assert.deepEqual(await show("client-app.crt"), ["URI:gramme:shop/client/app", 7]);
});
