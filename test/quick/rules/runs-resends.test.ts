/** How the remote client resends a request when its connection is lost or falls silent. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import type { Connection } from "#src/client/remote/connection.ts";
import { DEFAULT_REMOTE_OPTIONS, type RemoteOptions } from "#src/client/remote/remote-options.ts";
import { RequestTable } from "#src/client/remote/request-table.ts";
import { newCallId } from "#src/core/protocol/call-id.ts";
import { failed, type Outcome } from "#src/core/protocol/outcomes.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { callerOf, generateToken } from "#src/net/auth/token.ts";
import { Tick } from "#src/net/tcp/tick.ts";
import { NO_QUORUM, settled, UNKNOWN } from "../../support/scenarios/model-server.ts";
import { requestOf } from "../../support/scenarios/model-store.ts";

const GET = requestOf("get a");
const DYNAMO_PUT = requestOf("set a 1");
const PUT = { ...DYNAMO_PUT, call: newCallId(1_000, 0.5) };
const STORED = { kind: "stored" } as Outcome;
const FORBIDDEN = failed("FORBIDDEN", "the token may only read");

function ignore(): void {}

/** Sends a request. Each of its messages has a connection of its own, and a number from 0. */
function start(t: TestContext, request: ClientRequest, options: Partial<RemoteOptions> = {}) {
  const tick = Object.assign(new Tick(), { schedule: ignore });
  const table = new RequestTable({ ...DEFAULT_REMOTE_OPTIONS, drainMs: 0, ...options }, tick);
  table.setToken(options.token as string | undefined);
  const outcomes: string[] = [];
  const settle = (each: Outcome): void =>
    void outcomes.push("code" in each ? each.code : each.kind);
  const pending = table.add(request, settle, undefined, 0);
  const messages: ClientRequest[] = [];
  const connections: Connection[] = [];
  const send = (): void => {
    const connection = {
      node: "n1",
      nextWrite: 5,
      mayHaveSent: (write: number) => write === 5,
      suspect: ignore,
      send: (message: { request: ClientRequest }) => messages.push(message.request),
      latencyTracker: {
        onSent: ignore,
        onResponse: ignore,
        onAbandoned: ignore,
        onTimeout: ignore,
      },
    } as unknown as Connection;
    connections.push(connection);
    assert.ok(table.send(pending, connection, 100 * messages.length));
  };
  send();
  t.after(() => {
    table.cancel(pending.id);
    void table.close();
  });
  return {
    table,
    pending,
    messages,
    send,
    lose: (at: number, state: Partial<Connection> = {}): void => {
      table.onLost(Object.assign(connections[at]!, state), "reset").forEach(send);
    },
    leave: (): void => {
      table.prepareResend(pending);
      send();
    },
    respond: (at: number, outcome: Outcome): void => {
      const answered = table.onResponse(connections[at]!, messages[at]!.id, outcome, 0);
      if (answered !== undefined) table.complete(answered, outcome);
    },
    outcomes: (): readonly string[] => {
      table.onTickEnd();
      assert.equal(table.isEmpty, outcomes.length > 0);
      return outcomes;
    },
  };
}

test("rule R1: a write is resent with its call ID and a mark, in at most three messages", (t) => {
  const { messages, lose, outcomes } = start(t, PUT);
  lose(0);
  lose(0);
  lose(1);
  assert.deepEqual(outcomes(), []);
  lose(2);
  const calls = [0, 100, 200].map((ageMs) => ({ ...PUT.call, isResent: ageMs > 0, ageMs }));
  assert.deepEqual(
    messages.map(({ call }) => call),
    calls,
  );
  assert.equal(new Set(messages.map(({ id }) => id)).size, 3);
  assert.ok(messages.every(({ forwarded }) => !forwarded));
  assert.deepEqual(outcomes(), ["OUTCOME_UNKNOWN"]);
});

test("rule R2: a write without a call ID survives a lost connection only if no node has started it", (t) => {
  for (const [request, state, expected] of [
    [DYNAMO_PUT, {}, "OUTCOME_UNKNOWN"],
    [DYNAMO_PUT, { hasClosed: true }, "QUORUM_NOT_MET"],
    [DYNAMO_PUT, { mayHaveSent: () => false }, "QUORUM_NOT_MET"],
    [PUT, { hasClosed: true }, "QUORUM_NOT_MET"],
    [PUT, {}, "OUTCOME_UNKNOWN"],
    [GET, {}, "QUORUM_NOT_MET"],
  ] as const) {
    const { messages, lose, respond, outcomes } = start(t, request);
    lose(0, state);
    assert.equal(messages.length === 1, request === DYNAMO_PUT && expected === "OUTCOME_UNKNOWN");
    if (messages.length > 1) respond(1, NO_QUORUM);
    assert.deepEqual(outcomes(), [expected]);
  }
});

test("rule R3: a resent write fails without an effect only if that holds for all of its messages", (t) => {
  const DOUBT = "OUTCOME_UNKNOWN";
  type Response = readonly [message: number, outcome: Outcome];
  const first = (outcome: Outcome): Response => [0, outcome];
  const second = (outcome: Outcome): Response => [1, outcome];
  const third = (outcome: Outcome): Response => [2, outcome];
  const cases: readonly (readonly [number, readonly Response[], string | undefined])[] = [
    [2, [second(STORED)], "stored"],
    [2, [second(settled(NO_QUORUM))], "QUORUM_NOT_MET"],
    [2, [second(NO_QUORUM)], DOUBT],
    [2, [second(UNKNOWN)], DOUBT],
    [2, [second(FORBIDDEN)], undefined],
    [2, [first(NO_QUORUM)], undefined],
    [2, [first(NO_QUORUM), second(STORED)], "stored"],
    [2, [first(NO_QUORUM), second(NO_QUORUM)], "QUORUM_NOT_MET"],
    [2, [first(UNKNOWN), second(FORBIDDEN)], DOUBT],
    [2, [first(STORED), second(FORBIDDEN)], DOUBT],
    [2, [second(FORBIDDEN), first(STORED)], "stored"],
    [2, [second(FORBIDDEN), first(UNKNOWN)], DOUBT],
    [2, [second(FORBIDDEN), first(FORBIDDEN)], "FORBIDDEN"],
    [3, [third(FORBIDDEN), second(FORBIDDEN)], undefined],
    [3, [third(FORBIDDEN), first(FORBIDDEN)], undefined],
    [3, [third(FORBIDDEN), first(STORED), second(FORBIDDEN)], undefined],
    [3, [first(FORBIDDEN), third(FORBIDDEN), second(STORED)], "stored"],
    [3, [third(FORBIDDEN), second(FORBIDDEN), first(FORBIDDEN)], "FORBIDDEN"],
    [3, [first(NO_QUORUM), third(NO_QUORUM)], DOUBT],
  ];
  for (const [at, [count, responses, expected]] of cases.entries()) {
    const { table, pending, leave, respond, outcomes } = start(t, PUT);
    for (let sent = 1; sent < count; sent++) leave();
    for (const response of responses) respond(...response);
    assert.deepEqual(outcomes(), expected === undefined ? [] : [expected], `case ${at}`);
    if (expected === undefined) table.expire(pending);
    assert.deepEqual(outcomes(), [expected ?? DOUBT], `case ${at}`);
  }
});

test("rule R3: a write that times out or is closed has an unknown outcome if a node may have it", async (t) => {
  for (const end of ["expire", "close"]) {
    for (const [request, state, expected] of [
      [DYNAMO_PUT, "sent", "OUTCOME_UNKNOWN"],
      [DYNAMO_PUT, "refused", "UNAVAILABLE"],
      [PUT, "sent", "OUTCOME_UNKNOWN"],
      [PUT, "refused", "UNAVAILABLE"],
      [PUT, "resent and refused", "OUTCOME_UNKNOWN"],
      [GET, "sent", "UNAVAILABLE"],
    ] as const) {
      const { table, pending, leave, outcomes } = start(t, request);
      if (state.startsWith("resent")) leave();
      if (state.endsWith("refused")) table.wait(pending);
      if (end === "expire") table.expire(pending);
      else {
        t.mock.timers.enable({ apis: ["setTimeout"] });
        const closed = table.close();
        t.mock.timers.runAll();
        t.mock.timers.reset();
        await closed;
        assert.equal(table.rejection(request)?.kind, "failed");
      }
      assert.deepEqual([outcomes(), table.takeWaiting()], [[expected], []], `${end} ${state}`);
    }
  }
});

test("resends: a waiting write is taken once, and a canceled one is forgotten", (t) => {
  const { table, pending, leave, respond } = start(t, PUT);
  table.wait(pending);
  assert.deepEqual([table.takeWaiting().length, table.takeWaiting().length], [1, 0]);
  leave();
  respond(0, NO_QUORUM);
  table.wait(pending);
  table.cancel(pending.id);
  assert.deepEqual([table.waitingCount, table.isEmpty], [0, true]);
});

test("rule R1: every message of a call names the caller of the client's token", (t) => {
  const { messages, leave } = start(t, PUT, { token: `gramme_shop_${"x".repeat(43)}` });
  leave();
  assert.deepEqual(
    messages.map(({ call }) => call!.caller),
    [callerOf("shop"), callerOf("shop")],
  );
});

test("resends: a resent write that cannot be encoded fails, and its outcome stays unknown", (t) => {
  const { table, pending, outcomes } = start(t, PUT);
  table.prepareResend(pending);
  const broken = { send: () => assert.fail("too large") } as unknown as Connection;
  assert.equal(table.send(pending, broken, 0), false);
  assert.deepEqual(outcomes(), ["OUTCOME_UNKNOWN"]);
});

test("resends: a run is refused before it is sent if any of its values is too large", (t) => {
  const { table } = start(t, GET, { valueBytesMax: 1 });
  const large = requestOf("set b 22");
  const requests = [PUT, large, { ...PUT, later: [large, PUT] }];
  assert.deepEqual(
    requests.map((request) => table.rejection(request)?.kind),
    [undefined, "failed", "failed"],
  );
});

test("resends: a resent read takes the first result, and ignores the failure of an earlier message", (t) => {
  const { leave, respond, outcomes } = start(t, GET);
  leave();
  leave();
  respond(0, NO_QUORUM);
  assert.deepEqual(outcomes(), []);
  respond(1, STORED);
  respond(2, NO_QUORUM);
  assert.deepEqual(outcomes(), ["stored"]);
});

test("resends: a request has one outcome, whether its response or its deadline comes first", (t) => {
  for (const [steps, expected] of [
    [["respond", "tick", "expire"], "QUORUM_NOT_MET"],
    [["tick", "respond", "expire"], "QUORUM_NOT_MET"],
    [["tick", "expire", "respond"], "OUTCOME_UNKNOWN"],
  ] as const) {
    const { table, respond, outcomes } = start(t, PUT);
    for (const step of steps) {
      if (step === "respond") respond(0, NO_QUORUM);
      else if (step === "tick") table.onTickEnd();
      else table.wheel.advance(performance.now() + 60_000);
    }
    assert.deepEqual(outcomes(), [expected]);
  }
});

test("rule R3: a write that waits for its first message after a refusal is not sent again", (t) => {
  const { messages, leave, respond, lose } = start(t, PUT);
  leave();
  respond(1, FORBIDDEN);
  lose(1, { hasClosed: true });
  assert.equal(messages.length, 2);
});

test("resends: a call is not resent under a token with another name", (t) => {
  const tick = Object.assign(new Tick(), { schedule: ignore });
  const table = new RequestTable({ ...DEFAULT_REMOTE_OPTIONS, drainMs: 0 }, tick);
  t.after(() => void table.close());
  const latencyTracker = { onSent: ignore, onAbandoned: ignore };
  const connection = { node: "n1", send: ignore, latencyTracker } as unknown as Connection;
  /** Returns "sent", or the code of the final failure. */
  const send = (timeMs: number, isResent: boolean): string | undefined => {
    let result: string | undefined;
    const settle = (each: Outcome & { isFinal?: boolean }): void => {
      result = each.kind === "failed" && each.isFinal === true ? each.code : "not final";
    };
    const call = { ...newCallId(timeMs, 0.5), isResent };
    const pending = table.add({ ...DYNAMO_PUT, call }, settle, undefined, 0);
    const isSent = table.send(pending, connection, 0);
    table.onTickEnd();
    table.cancel(pending.id);
    return isSent ? "sent" : result;
  };
  table.setToken(generateToken("old"));
  assert.deepEqual([send(2_000, false), send(1_000, false)], ["sent", "sent"]);
  table.setToken(generateToken("old"));
  assert.equal(send(1_000, true), "sent");
  table.setToken(generateToken("new"));
  assert.deepEqual(
    [send(2_000, true), send(2_000, false), send(2_001, true)],
    ["OUTCOME_UNKNOWN", "sent", "sent"],
  );
});
