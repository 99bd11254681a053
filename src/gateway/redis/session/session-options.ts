/** What a connection has chosen for all of its requests: the options of a call in the library. */
import type { ClientRequest, Level } from "../../../core/protocol/requests.ts";
import { isTraceparent } from "../../../core/base/trace-context.ts";
import { RedisError } from "../resp/redis-error.ts";
import { parseChoice, parseCount, parseOption } from "../resp/arguments.ts";

export type SessionOptions = Pick<
  ClientRequest,
  "mode" | "r" | "w" | "pr" | "pw" | "session" | "timeoutMs" | "traceparent"
>;

export const DEFAULT_SESSION_OPTIONS: SessionOptions = {
  mode: "overwrite",
  r: "default",
  w: "default",
  pr: "default",
  pw: "default",
  session: false,
  timeoutMs: 0,
  traceparent: "",
};

const MODES = ["overwrite", "siblings", "lww", "cas"] as const;
const LEVELS = ["default", "one", "quorum", "all"] as const;

/** What a name and its value say. Throws for what cannot be. */
export function parseSessionOption(option: Uint8Array, arg: Uint8Array): Partial<SessionOptions> {
  const name = parseOption(option).toLowerCase();
  const value = parseOption(arg).toLowerCase();
  const refuse = (requested: string): never => {
    throw new RedisError(`ERR ${name} is ${requested}`);
  };
  switch (name) {
    case "mode":
      return { mode: MODES.find((mode) => mode === value) ?? refuse(MODES.join(", ")) };
    case "r":
    case "w":
    case "pr":
    case "pw":
      return { [name]: parseLevel(value) ?? refuse(`${LEVELS.join(", ")} or a number`) };
    case "session":
      return { session: parseChoice(arg, ["TRUE", "FALSE"]) === "TRUE" };
    case "timeoutms":
      return { timeoutMs: parseCount(arg) };
    case "traceparent":
      if (arg.length > 0 && !isTraceparent(value)) refuse("as the W3C writes it, or empty");
      return { traceparent: value };
    default:
      return refuse(`none of ${Object.keys(DEFAULT_SESSION_OPTIONS).join(", ")}`);
  }
}

function parseLevel(value: string): Level | undefined {
  return /^[1-9]\d?$/.test(value) ? Number(value) : LEVELS.find((level) => level === value);
}
