/**
 * Sends one CLI request to an overlay node and returns its response.
 *
 * The node coordinates the request. It already has a routing table, and it writes under its own
 * actor id. If each CLI invocation were a new actor, the context of a frequently written key would
 * grow with every command.
 */
import { Option, type Command } from "commander";
import type { SuccessOutcome } from "../../client/request/call.ts";
import { toGrammeError, GrammeError } from "../../client/request/gramme-error.ts";
import { failed, type Outcome } from "../../core/protocol/outcomes.ts";
import { forwardRequest } from "../../core/protocol/messages.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { decodeMessage, encodeMessage } from "../../core/wire/message-codec.ts";
import { OneShotRequest, type NodeQuery } from "../../server/transport/one-shot-request.ts";
import {
  clusterIdOf,
  OVERLAY_NAME_DEFAULT,
  OVERLAY_NODE_DEFAULT,
} from "../../overlay/overlay-settings.ts";
import { type Address, parseAddress } from "../../net/tcp/address.ts";
import { Tick } from "../../net/tcp/tick.ts";
import { WriterPool } from "../../net/tcp/writer-pool.ts";
import { durationOption, TIMEOUT_RANGE, jsonFlag, assertDialable } from "../shared/flags.ts";

export interface OverlayNodeFlags {
  readonly node: string;
  readonly name: string;
  readonly timeout: number;
  readonly json?: true;
}

/** Extra wait, so that the node times out first and can report the reason. */
const GRACE_MS = 1_000;

export function overlayNodeFlags(command: Command): Command {
  return nameFlag(jsonFlag(command))
    .addOption(
      new Option("-n, --node <host:port>", "overlay node to connect to")
        .env("GRAMME_OVERLAY_NODE")
        .default(OVERLAY_NODE_DEFAULT)
        .argParser(parseNodeAddress),
    )
    .addOption(
      durationOption("-t, --timeout", "request timeout", {
        ...TIMEOUT_RANGE,
        defaultMs: 10_000,
      }).env("GRAMME_TIMEOUT"),
    );
}

function nameFlag(command: Command): Command {
  return command.addOption(
    new Option("--name <overlay>", "overlay name; nodes with another name are rejected")
      .env("GRAMME_OVERLAY_NAME")
      .default(OVERLAY_NAME_DEFAULT),
  );
}

/** Rejects with a GrammeError if the node does not respond. */
export async function queryOverlayNode<Response>(
  flags: OverlayNodeFlags,
  query: NodeQuery<Response>,
): Promise<Response> {
  const { node, name, timeout } = flags;
  const env = { tick: new Tick(), pool: new WriterPool() };
  const deps = { socketEnv: env, clusterId: clusterIdOf(name), timeoutMs: timeout + GRACE_MS };
  const { result: response } = new OneShotRequest(query, parseAddress(node) as Address, deps);
  const result = await response;
  if ("response" in result) return result.response;
  const hint =
    "Check that the node is running (gramme overlay start), or choose another with --node";
  throw new GrammeError("UNAVAILABLE", `${node}: ${result.problem}`, { hint, retryable: true });
}

/** Rejects with a GrammeError if the request fails. */
export async function sendOverlayRequest(
  flags: OverlayNodeFlags,
  request: ClientRequest,
): Promise<SuccessOutcome> {
  let wasSent = false;
  const query: NodeQuery<Outcome> = {
    encode: (writer) => {
      encodeMessage(writer, forwardRequest(request));
      wasSent = true;
    },
    decode: (kind, bytes, start, end) => {
      const message = decodeMessage(kind, bytes, start, end);
      return message?.kind === "forward-response" ? message.outcome : undefined;
    },
  };
  const outcome = await queryOverlayNode(flags, query).catch((error: unknown) => {
    if (!wasSent || request.operation === "get" || !(error instanceof GrammeError)) throw error;
    return failed("OUTCOME_UNKNOWN", `the write was sent to ${flags.node}, which did not respond`);
  });
  if (outcome.kind === "failed") throw toGrammeError(outcome, request);
  return outcome;
}

function parseNodeAddress(text: string): string {
  assertDialable(text);
  return text;
}
