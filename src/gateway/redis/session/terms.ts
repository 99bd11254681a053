/** What a connection has chosen for all of its requests: the options of a call in the library. */
import type { ClientRequest, Level } from "../../../core/protocol/requests.ts";
import { isTraceparent } from "../../../core/base/trace-context.ts";
import { Refusal } from "../resp/refusal.ts";
import { choiceOf, countOf, optionOf } from "../resp/word.ts";

export type Terms = Pick<
  ClientRequest,
  "mode" | "r" | "w" | "pr" | "pw" | "session" | "timeoutMs" | "traceparent"
>;

export const USUAL_TERMS: Terms = {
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
export function termIn(option: Uint8Array, word: Uint8Array): Partial<Terms> {
  const name = optionOf(option).toLowerCase();
  const value = optionOf(word).toLowerCase();
  const refuse = (wanted: string): never => {
    throw new Refusal(`ERR ${name} is ${wanted}`);
  };
  switch (name) {
    case "mode":
      return { mode: MODES.find((mode) => mode === value) ?? refuse(MODES.join(", ")) };
    case "r":
    case "w":
    case "pr":
    case "pw":
      return { [name]: levelIn(value) ?? refuse(`${LEVELS.join(", ")} or a number`) };
    case "session":
      return { session: choiceOf(word, ["TRUE", "FALSE"]) === "TRUE" };
    case "timeoutms":
      return { timeoutMs: countOf(word) };
    case "traceparent":
      if (word.length > 0 && !isTraceparent(value)) refuse("as the W3C writes it, or empty");
      return { traceparent: value };
    default:
      return refuse(`none of ${Object.keys(USUAL_TERMS).join(", ")}`);
  }
}

function levelIn(value: string): Level | undefined {
  return /^[1-9]\d?$/.test(value) ? Number(value) : LEVELS.find((level) => level === value);
}
