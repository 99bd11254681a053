/**
 * The timeout of a request. A mutation is one atomic write however many members it names, so its
 * default timeout grows with their number. A transaction also needs time for its program.
 */
import type { NodeConfig } from "../protocol/config.ts";
import { inputSizeOf } from "../protocol/request-size.ts";
import type { ClientRequest } from "../protocol/requests.ts";

/** A mutation gets one further second for each full group of this many parts. */
const PARTS_PER_SECOND = 1_000;
const PROGRAM_SECONDS = 3;
const PROGRAM_BYTES_PER_SECOND = 32 * 1024;

export function timeoutMsOf(request: ClientRequest, config: NodeConfig): number {
  if (request.timeoutMs !== 0) return Math.min(request.timeoutMs, config.requestTimeoutMsMax);
  const { operation, value, body } = request;
  if (operation !== "mutate" && operation !== "transaction") return config.requestTimeoutMs;
  const seconds =
    operation === "mutate"
      ? inputSizeOf(body).parts / PARTS_PER_SECOND
      : PROGRAM_SECONDS + value.length / PROGRAM_BYTES_PER_SECOND;
  return Math.min(
    config.requestTimeoutMs + 1_000 * Math.floor(seconds),
    config.requestTimeoutMsMax,
  );
}
