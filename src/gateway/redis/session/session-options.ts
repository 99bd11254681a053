/**
 * The request options that `GRAMME.OPTIONS` sets for a connection. They match the per-call options
 * of the client library.
 */
import type { ClientRequest, Level } from "../../../core/protocol/requests.ts";
import { isTraceparent } from "../../../core/protocol/trace-context.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { parseChoice, parseCount, parseOption } from "../../../core/commands/arguments.ts";
import type { Catalogue } from "../../../core/model/buckets/catalogue.ts";
import { NAMED_LEVELS } from "../../../core/model/buckets/level.ts";

export type SessionOptions = Pick<
  ClientRequest,
  "r" | "w" | "pr" | "pw" | "session" | "timeoutMs" | "traceparent"
>;

export const DEFAULT_SESSION_OPTIONS: SessionOptions = {
  r: "default",
  w: "default",
  pr: "default",
  pw: "default",
  session: false,
  timeoutMs: 0,
  traceparent: "",
};

const OPTION_NAMES = Object.keys(DEFAULT_SESSION_OPTIONS).join(", ");
const LEVELS = ["default", ...NAMED_LEVELS] as const;
/** The options that only a Dynamo bucket has. */
const DYNAMO_OPTIONS = ["r", "w", "pr", "pw", "session"] as const;

export function withOptions(request: ClientRequest, options: SessionOptions): ClientRequest {
  return options === DEFAULT_SESSION_OPTIONS ? request : { ...request, ...options };
}

/** Throws if the bucket is linearizable, and one of the options needs a Dynamo bucket. */
export function assertOptionsFit(
  catalogue: Catalogue,
  bucket: string,
  options: Partial<SessionOptions>,
): void {
  const name = DYNAMO_OPTIONS.find(
    (each) => each in options && options[each] !== DEFAULT_SESSION_OPTIONS[each],
  );
  if (name !== undefined) assertDynamo(catalogue, bucket, `the option ${name}`);
}

export function assertDynamo(catalogue: Catalogue, bucket: string, feature: string): void {
  if (!catalogue.rules(bucket).isLinearizable) return;
  throw new CommandFailure(
    `KIND_MISMATCH ${feature} needs a Dynamo bucket, but ${bucket} is linearizable. Omit it, ` +
      `select another bucket first, or run gramme bucket set ${bucket} --kind dynamo`,
  );
}

/** Parses one option name and its value. Throws if either is invalid. */
export function parseSessionOption(option: Uint8Array, arg: Uint8Array): Partial<SessionOptions> {
  const name = parseOption(option).toLowerCase();
  const value = parseOption(arg).toLowerCase();
  const reject = (expected: string): never => {
    throw new CommandFailure(`ERR invalid value for option '${name}': expected ${expected}`);
  };
  switch (name) {
    case "r":
    case "w":
    case "pr":
    case "pw":
      return { [name]: parseLevel(value) ?? reject(`${LEVELS.join(", ")} or a number`) };
    case "session":
      return { session: parseChoice(arg, ["TRUE", "FALSE"]) === "TRUE" };
    case "timeoutms":
      return { timeoutMs: parseCount(arg) };
    case "traceparent":
      if (arg.length > 0 && !isTraceparent(value)) reject("a W3C traceparent or an empty string");
      return { traceparent: value };
    default:
      throw new CommandFailure(`ERR unknown option '${name}': expected one of ${OPTION_NAMES}`);
  }
}

function parseLevel(value: string): Level | undefined {
  return /^[1-9]\d?$/.test(value) ? Number(value) : LEVELS.find((level) => level === value);
}
