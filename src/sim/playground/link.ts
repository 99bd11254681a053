/**
 * Converts between a recorded session and the fragment of its link.
 *
 *     scenario=sandbox&seed=7&n=3&time=900&actions=0:crash:n2,150:put:alice:n1:cart:milk
 *
 * A link is untrusted. This file checks its syntax and size, and the session checks the values.
 */
import { ACTION_FIELDS, fieldOf, type PlaygroundAction, PlaygroundError } from "./actions.ts";

export interface TimedAction {
  /** Virtual milliseconds since the start of the session. */
  readonly at: number;
  readonly action: PlaygroundAction;
}

/** Everything that determines the state of a session. */
export interface Recording {
  readonly scenario: string;
  readonly seed: number;
  readonly replicas: number;
  readonly time: number;
  readonly actions: readonly TimedAction[];
}

/** It exceeds the link of any session, whose actions and texts are limited. */
const LINK_LENGTH_MAX = 1_000_000;

export function formatLink({ scenario, seed, replicas, time, actions }: Recording): string {
  const listed = actions.map(({ at, action }) => {
    const values = ACTION_FIELDS[action.kind].map((field) => fieldOf(action, field));
    return [at, action.kind, ...values].map((value) => encodeURIComponent(value)).join(":");
  });
  return `scenario=${scenario}&seed=${seed}&n=${replicas}&time=${time}&actions=${listed.join(",")}`;
}

/** Every parameter is optional. */
export function parseLink(fragment: string): Recording {
  if (fragment.length > LINK_LENGTH_MAX) throw new PlaygroundError("The link is too long.");
  const values = { scenario: "sandbox", seed: "1", n: "3", time: "0", actions: "" };
  for (const parameter of split(fragment, "&")) {
    const [, name = "", value = ""] = /^(\w+)=(.*)$/.exec(parameter) ?? [];
    if (!Object.hasOwn(values, name)) {
      throw new PlaygroundError("The link has an unknown parameter.");
    }
    values[name as keyof typeof values] = value;
  }
  return {
    scenario: values.scenario,
    seed: Number(values.seed),
    replicas: Number(values.n),
    time: Number(values.time),
    actions: split(values.actions, ",").map(parseAction),
  };
}

function parseAction(text: string, index: number): TimedAction {
  const malformed = (): Error => new PlaygroundError(`Action ${index + 1} is malformed.`);
  const [at, kind = "", ...values] = text.split(":");
  if (!Object.hasOwn(ACTION_FIELDS, kind)) throw malformed();
  const fields = ACTION_FIELDS[kind as PlaygroundAction["kind"]];
  if (values.length !== fields.length) throw malformed();
  try {
    const entries = fields.map((field, position) => {
      const value = decodeURIComponent(values[position]!);
      return [field, kind === "quorum" && /^\d+$/.test(value) ? Number(value) : value];
    });
    return { at: Number(at), action: { kind, ...Object.fromEntries(entries) } as PlaygroundAction };
  } catch {
    throw malformed();
  }
}

function split(text: string, separator: string): string[] {
  return text === "" ? [] : text.split(separator);
}
