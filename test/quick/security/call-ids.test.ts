/** A client that knows the call ID of another client must neither read nor stop that call. */
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import { SYSTEM_CLOCK } from "#src/client/request/clock.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { type CallId, newCallId } from "#src/core/protocol/call-id.ts";
import { callerOf } from "#src/net/auth/token.ts";
import { clientRequest, type ClientRequest } from "#src/core/protocol/requests.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import { type Grant, parseGrant } from "#src/net/auth/grant.ts";
import { writeTokens } from "#src/net/auth/token-file.ts";
import { generateToken, hashToken } from "#src/net/auth/token.ts";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";
import { type RunningNode, startNode } from "#src/server/lifecycle/start-node.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import { at, freePorts } from "../../support/ports.ts";

const SECRETS = { ada: generateToken("ada"), eve: generateToken("eve") };

async function start(t: TestContext, hasTokens: boolean): Promise<RunningNode> {
  const tokens = join(temporaryDirectory(t), "tokens");
  const grants = ["read *", "write *"].map((line) => parseGrant(line) as Grant);
  writeTokens(
    tokens,
    Object.entries(SECRETS).map(([name, secret]) => {
      return { name, hash: hashToken(secret), grants, expiresMs: undefined };
    }),
  );
  const listen = at((await freePorts(1))[0]!);
  const node = await startNode({ id: "n0", listen, partitions: 16, ...(hasTokens && { tokens }) });
  t.after(() => node.stop());
  return node;
}

/** Returns the counter's new value. The hash tag puts all keys into one partition. */
async function increment(
  submit: (request: ClientRequest, settle: (outcome: CallOutcome) => void) => unknown,
  call: CallId,
  bucket = "orders",
): Promise<unknown> {
  const fields = { key: keyOf(bucket, "{a}"), body: redisCall("incr") };
  const request = clientRequest({ operation: "mutate", ...fields, call });
  const outcome = await new Promise<CallOutcome>((resolve) => submit(request, resolve));
  return outcome.kind === "reply" ? outcome.reply : outcome;
}

async function clientOf(t: TestContext, node: RunningNode, token: string) {
  const client = await RemoteClient.connect([node.address], { token, requestTimeoutMs: 30_000 });
  t.after(() => client.close());
  return client.submit.bind(client);
}

/** A gateway names the token of its client in this way. */
function gatewayOf({ host }: RunningNode, token: string): Parameters<typeof increment>[0] {
  return (request, settle) =>
    host.submit(request, settle, { protocol: "http", address: "", token });
}

test("call IDs: a reply is stored for one token and one bucket, on every port", async (t) => {
  const node = await start(t, true);
  const [ada, eve] = [await clientOf(t, node, SECRETS.ada), await clientOf(t, node, SECRETS.eve)];
  const call = { ...newCallId(Date.now(), 0.5), isResent: true };
  assert.equal(await increment(ada, call), 1);
  assert.equal(await increment(eve, call), 2);
  assert.equal(await increment(ada, call), 1);
  assert.equal(await increment(gatewayOf(node, "ada"), call), 1);
  // The node ignores the caller that a request claims.
  assert.equal(await increment(gatewayOf(node, "eve"), { ...call, caller: callerOf("ada") }), 2);
  const other = { ...call, nonce: 1 };
  assert.equal(await increment(ada, other), 3);
  assert.equal(await increment(ada, other, "carts"), 1);
});

test("call IDs: a call keeps its caller on a node that has no tokens yet", async (t) => {
  const node = await start(t, false);
  const call = { ...newCallId(Date.now(), 0.5), isResent: true };
  assert.equal(await increment(await clientOf(t, node, SECRETS.ada), call), 1);
  assert.equal(await increment(gatewayOf(node, "ada"), call), 1);
});

test("call IDs: they do not come from Math.random, and share calls of getRandomValues", (t) => {
  const [weak, secure] = [t.mock.method(Math, "random"), t.mock.method(crypto, "getRandomValues")];
  const numbers = Array.from({ length: 2_048 }, () => SYSTEM_CLOCK.random());
  assert.deepEqual([weak.mock.callCount(), secure.mock.callCount()], [0, 4]);
  assert.equal(new Set(numbers).size, numbers.length);
  assert.ok(numbers.every((number) => number >= 0 && number < 1));
  assert.ok(numbers.some((number) => number > 0.9));
});
