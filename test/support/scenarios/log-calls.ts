/** A `logCluster` that also takes single requests, with chosen call IDs and without retries. */
import assert from "node:assert/strict";
import type { NodeHandle } from "#src/sim/cluster/node-handle.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { utf8Decode } from "#src/core/base/utf8.ts";
import { StatusReply } from "#src/core/commands/reply.ts";
import { type CallId, newCallId } from "#src/core/protocol/call-id.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import {
  type ClientRequest,
  type ClientRequestInit,
  clientRequest,
  operationOf,
} from "#src/core/protocol/requests.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { type LogCluster, logCluster, ROUNDS_MS } from "./log-cluster.ts";

export type RequestFields = Partial<ClientRequestInit>;

/** A request that has been sent. Its fields are undefined until it has a response. */
export interface OpenRequest {
  outcome: Outcome | undefined;
  /** The reply of a command, the code of a failure, or else the kind of the outcome. */
  result: unknown;
  token: number | undefined;
}

export interface CallCluster extends LogCluster {
  /** Returns a new call ID, whose time is this far from that of the cluster. */
  readonly newCall: (offsetMs?: number) => CallId;
  /**
   * Sends a Redis command without its key, or the request that `fields` describes. The key is `KEY`
   * by default. Then it runs the cluster for `forMs`.
   */
  readonly send: (
    node: string,
    line: string,
    fields?: RequestFields,
    forMs?: number,
  ) => OpenRequest;
  /** Runs the cluster until the request has a response, and returns its `result`. */
  readonly resultOf: (open: OpenRequest) => unknown;
  /** Calls both `send` and `resultOf`. */
  readonly ask: (node: string, line: string, fields?: RequestFields) => unknown;
}

/** Messages pass through the wire codec, which overwrites each frame after its delivery. */
export function callCluster(options: Partial<SimulationOptions> = {}): CallCluster {
  const cluster = logCluster({ wire: true, ...options });
  const { sim, key, first } = cluster;
  let calls = 0;
  const send: CallCluster["send"] = (node, line, fields, forMs = ROUNDS_MS) => {
    const [name, ...operands] = line.split(" ");
    const body = name === "" ? undefined : redisCall(name!, ...operands);
    const operation = body === undefined ? "get" : operationOf(body);
    const request = clientRequest({ operation, key, body, ...fields });
    const open: OpenRequest = { outcome: undefined, result: undefined, token: undefined };
    const end = (outcome: Outcome): void => {
      open.outcome = outcome;
      open.result = resultIn(outcome);
      open.token = outcome.kind === "failed" ? undefined : outcome.receipt.sequence;
    };
    const local = readLocally(sim.node(node), request);
    if (local === undefined) sim.node(node).request(request, end);
    else end(local);
    if (forMs > 0) sim.runFor(forMs);
    return open;
  };
  const resultOf = (open: OpenRequest): unknown => {
    assert.ok(sim.runUntil(() => open.outcome !== undefined, { within: 60_000 }));
    return open.result;
  };
  return {
    ...cluster,
    newCall: (offsetMs = 0) => newCallId(sim.node(first).clockMs + offsetMs, ++calls / 1e6),
    send,
    resultOf,
    ask: (node, line, fields) => resultOf(send(node, line, fields, 0)),
  };
}

/** Like an embedded store, a scenario first tries to answer a plain get without a request. */
function readLocally(node: NodeHandle, request: ClientRequest): Outcome | undefined {
  const { operation, ignoresContext, later, key } = request;
  const found =
    operation === "get" && ignoresContext && later.length === 0 ? node.readLocal(key) : undefined;
  if (found === undefined) return undefined;
  const siblings = found === null ? [] : [{ value: found.value }];
  return {
    kind: found === null ? "not-found" : "found",
    siblings,
    context: EMPTY_BYTES,
    receipt: {},
  } as unknown as Outcome;
}

export function resent(call: CallId): CallId {
  return { ...call, isResent: true };
}

export function resultIn(outcome: Outcome): unknown {
  if (outcome.kind === "failed") return outcome.code;
  if (outcome.kind !== "reply") return outcome.kind;
  const { reply } = outcome;
  if (reply instanceof StatusReply) return reply.text;
  return reply instanceof Uint8Array ? utf8Decode(reply) : reply;
}
