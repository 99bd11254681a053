/** Tests the secrets that a client gets from its program: PEM text, and a token from a function. */
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { inspect } from "node:util";
import { connect, connectKademlia, GrammeError, json, open } from "gramme";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { newCallId } from "#src/core/protocol/call-id.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken, tokenName } from "#src/net/auth/token.ts";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import { Certificates } from "../../support/certificates.ts";
import { at, freePorts } from "../../support/ports.ts";

const [OLD, NEW] = [generateToken("old"), generateToken("new")];

/** Starts nodes that accept both tokens. `accept` returns once they have reloaded their file. */
async function start(t: TestContext, count: number) {
  const tokens = join(temporaryDirectory(t), "tokens");
  const grants = ["read *", "write *", "queue mails"].map((line) => parseGrant(line) as Grant);
  const write = (secrets: readonly string[]): void =>
    writeTokens(
      tokens,
      secrets.map((secret) => {
        return { name: tokenName(secret)!, hash: hashToken(secret), grants, expiresMs: undefined };
      }),
    );
  write([OLD, NEW]);
  const cluster = (await freePorts(count)).map(at);
  const peers = cluster.map((address, index) => ({ id: `n${index}`, address }));
  const shared = {
    peers,
    tokens,
    partitions: 16,
    secret: "a secret that is long enough for a cluster",
  };
  let onReloaded = (): void => {};
  const onEvent = ({ kind }: { kind: string }): void => {
    if (kind === "reloaded") onReloaded();
  };
  const members = await Promise.all(
    peers.map(({ id, address }) => open({ node: { id, listen: address, ...shared }, onEvent })),
  );
  t.after(() => Promise.all(members.map((member) => member.close())));
  const accept = (...secrets: readonly string[]): Promise<void> => {
    write(secrets);
    let left = count;
    return new Promise((resolve) => {
      onReloaded = () => {
        if (--left === 0) resolve();
      };
    });
  };
  return { cluster, accept, members };
}

test("token function: concurrent writes go on while the old token is revoked", async (t) => {
  const { cluster, accept } = await start(t, 3);
  let [token, reads] = [OLD, 0];
  const db = await connect(cluster, { token: async () => (reads++, token) });
  t.after(() => db.close());
  const counter = db.bucket("counts", json()).counter("a");
  let [isRunning, added, unknown] = [true, 0, 0];
  const add = (): Promise<number> =>
    counter.add(1).then(
      () => added++,
      (error: unknown) => {
        // On a busy machine, the client can take a node for silent, and need to resend a write.
        if (!GrammeError.is(error, "OUTCOME_UNKNOWN")) throw error;
        return unknown++;
      },
    );
  await add();
  assert.equal(reads, 1);
  const load = Array.from({ length: 4 }, async () => {
    while (isRunning) await add();
  });
  token = NEW;
  await accept(NEW);
  isRunning = false;
  await Promise.all([...load, add()]);
  const value = await counter.value();
  assert.ok(value >= added && value <= added + unknown && unknown <= load.length);
  // The new token does not help with a missing grant.
  await assert.rejects(db.bucket("counts", json()).configure({ ttlMs: 1 }), { code: "FORBIDDEN" });
});

test("token function: an idle worker outlasts the revocation of its token", async (t) => {
  const { cluster, accept, members } = await start(t, 1);
  let token = OLD;
  await using db = await connect(cluster, { token: () => token });
  const handled = Promise.withResolvers<unknown>();
  const mails = db.queue("mails", json());
  const working = mails.work(({ value }) => handled.resolve(value), { onError: () => {} });
  token = NEW;
  await accept(NEW);
  await members[0]!.queue("mails", json()).enqueue("ada", "hello");
  assert.equal(await Promise.race([handled.promise, working]), "hello");
});

test("token function: a refused write is sent with the new token, but a resent one is not", async (t) => {
  const { cluster, accept } = await start(t, 1);
  let token = OLD;
  const client = await RemoteClient.connect(cluster, { token: () => token });
  t.after(() => client.close());
  const call = newCallId(Date.now(), 0.5);
  const increment = async (id: typeof call): Promise<unknown> => {
    const fields = { key: keyOf("orders", "a"), body: redisCall("incr"), call: id };
    const request = clientRequest({ operation: "mutate", ...fields });
    const outcome = await new Promise<CallOutcome>((resolve) => client.submit(request, resolve));
    return outcome.kind === "failed" ? outcome.code : outcome.kind === "reply" && outcome.reply;
  };
  assert.equal(await increment(call), 1);
  token = NEW;
  await accept(NEW);
  assert.equal(await increment(newCallId(Date.now(), 0.25)), 2);
  assert.equal(await increment({ ...call, isResent: true }), "OUTCOME_UNKNOWN");
  const later = newCallId(Date.now() + 1, 0.5);
  assert.equal(await increment(later), 3);
  assert.equal(await increment({ ...later, isResent: true }), 3);
});

test("token function: its failure refuses the call, and the next call asks again", async (t) => {
  const { cluster, accept } = await start(t, 1);
  const fail = (): never => assert.fail("the vault is down");
  await assert.rejects(connect(cluster, { token: fail }), /FORBIDDEN: the function .* has thrown/);
  await assert.rejects(connect(cluster, { token: () => "secret" }), /must have the form/);
  const hanging = { token: () => new Promise<string>(() => {}), connectTimeoutMs: 10 };
  await assert.rejects(connect(cluster, hanging), /has not returned within 10 ms/);
  await assert.rejects(connectKademlia(cluster, { token: fail as never }), /must have the form/);

  let read = (): string => OLD;
  await using db = await connect(cluster, { token: () => read() });
  await accept(NEW);
  await assert.rejects(db.get("a"), { code: "FORBIDDEN" });
  const warn = t.mock.method(process, "emitWarning", () => {});
  read = fail;
  await assert.rejects(db.get("a"), { code: "FORBIDDEN" });
  assert.match(String(warn.mock.calls[0]!.arguments[0]), /token has thrown/);
  // This token is refused in the handshake, so only a lost connection can cause the next read.
  const unknown = generateToken("unknown");
  read = () => unknown;
  await assert.rejects(db.get("a"), { code: "FORBIDDEN" });
  read = () => NEW;
  assert.equal(await db.get("a"), undefined);
});

test("PEM text: a client connects with it, and no error repeats a key", async (t) => {
  const certificates = new Certificates();
  t.after(() => certificates.remove());
  const [own, app] = [certificates.make("node", "n0"), certificates.make("client", "app")];
  const read = (path: string): string => readFileSync(path, "utf8");
  const tls = { ca: read(app.ca), cert: read(app.cert), key: read(app.key) };
  const listen = at((await freePorts(1))[0]!);
  await using node = await open({ node: { id: "n0", listen, tls: own } });
  await node.put("a", 1);
  for (const files of [tls, { ...tls, ca: app.ca }]) {
    await using db = await connect([listen], { tls: files });
    assert.equal(await db.get("a"), 1);
  }

  const other = read(own.key);
  const body = other.replaceAll(/-----.*|\n/g, "");
  const isDiscreet = (problem: RegExp) => (error: Error) => {
    assert.match(error.message, problem);
    return ![body.slice(30, 60), btoa(other).slice(60, 90)].some((part) =>
      inspect(error).includes(part),
    );
  };
  for (const key of [other, other.replaceAll("\n", "\\n"), body, btoa(other)]) {
    const connecting = connect([listen], { tls: { ...tls, key } });
    await assert.rejects(connecting, isDiscreet(/^INVALID_ARGUMENT: tls.key: the PEM text: /));
  }
  const opening = open({ node: { id: "n0", listen, tls: { ...own, key: other } } });
  await assert.rejects(opening, isDiscreet(/tls.key.*needs a path/));
});
