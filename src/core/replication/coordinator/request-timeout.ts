/**
 * The timeout of a request. A mutation is one atomic write however many members it names, so its
 * default timeout grows with their number.
 */
import { stepCountOf } from "../../model/crdt/mutation.ts";
import type { NodeConfig } from "../../protocol/config.ts";
import type { ClientRequest } from "../../protocol/requests.ts";

/** A mutation gets one further second for each full group of this many steps. */
const STEPS_PER_SECOND = 1_000;

export function timeoutMsOf(request: ClientRequest, config: NodeConfig): number {
  if (request.timeoutMs !== 0) return request.timeoutMs;
  if (request.operation !== "mutate") return config.requestTimeoutMs;
  const extraMs = 1_000 * Math.floor(stepCountOf(request.value) / STEPS_PER_SECOND);
  return Math.min(config.requestTimeoutMs + extraMs, config.requestTimeoutMsMax);
}
