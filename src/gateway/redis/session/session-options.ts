/**
 * The request options that `GRAMME.OPTIONS` sets for a connection. They match the per-call options
 * of the client library.
 */
import type { CallScope } from "../../../client/request/call.ts";
import { defaultMode } from "../../../client/request/declared-settings.ts";
import type { BucketMode, ClientRequest, Level } from "../../../core/protocol/requests.ts";
import { isTraceparent } from "../../../core/base/trace-context.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { parseChoice, parseCount, parseOption } from "../../../core/commands/arguments.ts";
import { NAMED_LEVELS } from "../../../core/model/ring/level.ts";

export interface SessionOptions extends Pick<
  ClientRequest,
  "r" | "w" | "pr" | "pw" | "session" | "timeoutMs" | "traceparent"
> {
  /** `default` selects the bucket's declared mode, or else `overwrite`. */
  readonly mode: (typeof MODES)[number];
}

export const DEFAULT_SESSION_OPTIONS: SessionOptions = {
  mode: "default",
  r: "default",
  w: "default",
  pr: "default",
  pw: "default",
  session: false,
  timeoutMs: 0,
  traceparent: "",
};

const OPTION_NAMES = Object.keys(DEFAULT_SESSION_OPTIONS).join(", ");
const MODES = ["default", "overwrite", "siblings", "lww", "linearizable"] as const;
const LEVELS = ["default", ...NAMED_LEVELS] as const;

/** Returns the mode of a connection's requests to a bucket. */
export function modeIn(
  {
    server,
    options,
  }: { readonly server: { readonly scope: CallScope }; readonly options: SessionOptions },
  bucket: string,
): BucketMode {
  return options.mode === "default" ? defaultMode(server.scope.backend, bucket) : options.mode;
}

/** Parses one option name and its value. Throws if either is invalid. */
export function parseSessionOption(option: Uint8Array, arg: Uint8Array): Partial<SessionOptions> {
  const name = parseOption(option).toLowerCase();
  const value = parseOption(arg).toLowerCase();
  const reject = (expected: string): never => {
    throw new CommandFailure(`ERR invalid value for option '${name}': expected ${expected}`);
  };
  switch (name) {
    case "mode":
      return { mode: MODES.find((mode) => mode === value) ?? reject(MODES.join(", ")) };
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
