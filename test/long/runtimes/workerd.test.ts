/** Runs the client in the real workerd, against a cluster that requires tokens. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { json, open } from "gramme";
import { rolldown } from "rolldown";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { at, freePorts } from "../../support/ports.ts";
import { createProject } from "./project.ts";

const workerd = createRequire(import.meta.url)("workerd") as {
  readonly default: string;
  readonly compatibilityDate: string;
};

function configOf(address: string, node: string, token: string): string {
  return `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      sockets = [(name = "http", address = "${address}", http = (), service = "main")],
      services = [
        (name = "internet", network = (allow = ["local"])),
        (name = "main", worker = (
          modules = [(name = "main.js", esModule = embed "main.js")],
          compatibilityDate = "${workerd.compatibilityDate}",
          bindings = [(name = "GRAMME_NODE", text = "${node}"), (name = "GRAMME_TOKEN", text = "${token}")],
        )),
      ],
    );`;
}

test("workerd: a worker gets keys, commits transactions and enqueues jobs", async (t) => {
  const folder = createProject(t, "run-on-serverless-hosts.md");
  const [token, tokens] = [generateToken("shop"), join(folder, "tokens")];
  const grants = ["read *", "write *"].map((line) => parseGrant(line) as Grant);
  writeTokens(tokens, [{ name: "shop", hash: hashToken(token), grants, expiresMs: undefined }]);
  const [http = "", ...addresses] = (await freePorts(4)).map(at);
  const peers = addresses.map((address, index) => ({ id: `n${index}`, address }));
  const shared = {
    peers,
    tokens,
    partitions: 16,
    secret: "a secret that is long enough for a cluster",
  };
  const members = await Promise.all(
    peers.map(({ id, address }) => open({ node: { id, listen: address, ...shared } })),
  );
  await using stack = new AsyncDisposableStack();
  for (const member of members) stack.use(member);
  const db = members[0]!;
  const mails = db.queue("mails", json());
  await mails.enqueue("first", "declared");

  await using build = await rolldown({
    input: join(folder, "more-calls.mjs"),
    external: [/^node:/, "@opentelemetry/api"],
  });
  await build.write({ file: join(folder, "main.js"), codeSplitting: false });
  writeFileSync(join(folder, "config.capnp"), configOf(http, addresses[0]!, token));
  const child = spawn(workerd.default, ["serve", "config.capnp", "--control-fd=1"], {
    cwd: folder,
  });
  let log = "";
  child.stderr.on("data", (chunk) => (log += chunk));
  const exited = once(child, "close");
  stack.defer(async () => {
    child.kill("SIGKILL");
    await exited;
  });
  await Promise.race([once(child.stdout, "data"), exited.then(() => assert.fail(log))]);
  const call = async (path: string, init?: RequestInit): Promise<unknown> => {
    const response = await fetch(`http://${http}/${path}`, init);
    assert.equal(response.status, 200, log);
    return response.json();
  };

  assert.equal(await call("17"), null);
  for (const item of ["tea", "milk"]) {
    assert.equal(await call("17", { method: "PUT", body: JSON.stringify(item) }), item);
  }
  // The requests share the client's modules, and each ends with a transaction that bypasses `tx`.
  const refusals = await Promise.all(Array.from({ length: 8 }, () => call("-/count")));
  assert.deepEqual(new Set(refusals), new Set(["INVALID_ARGUMENT"]));
  assert.equal(await db.bucket("orders", json()).get("count"), 8);
  const [values, done] = [[] as unknown[], new AbortController()];
  await mails.work(({ value }) => values.push(value) === 10 && done.abort(), {
    signal: done.signal,
  });
  assert.deepEqual(values.map(String).toSorted(), [...Array(8).fill("counted"), "declared", "tea"]);
  assert.match(String(await call("-/tls")), /^INVALID_ARGUMENT: workerd cannot check/);
  assert.equal(log, "");
});
