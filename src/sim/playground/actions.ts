/**
 * The actions that a user can take in the playground. They also arrive in links, so every field is
 * validated before an action runs.
 */
import { isNamedLevel } from "../../core/model/buckets/level.ts";
import type { Level } from "../../core/protocol/requests.ts";

interface Request {
  readonly client: string;
  readonly node: string;
  readonly key: string;
}

export type PlaygroundAction =
  /** A put or delete passes the context of the client's last response for the key. */
  | ({ readonly kind: "put"; readonly value: string } & Request)
  | ({ readonly kind: "get" | "delete" } & Request)
  | { readonly kind: "quorum"; readonly r: Level; readonly w: Level }
  | { readonly kind: "cut" | "heal"; readonly node: string; readonly peer: string }
  | { readonly kind: "isolate" | "crash" | "restart" | "join"; readonly node: string }
  | { readonly kind: "lookup"; readonly node: string; readonly key: string }
  | { readonly kind: "heal-all" }
  /** Starts the next step of the guided scenario. */
  | { readonly kind: "next" };

type Field = "client" | "node" | "peer" | "key" | "value" | "r" | "w";

/** The fields of each action, in the order in which a link lists them. */
export const ACTION_FIELDS: Readonly<Record<PlaygroundAction["kind"], readonly Field[]>> = {
  put: ["client", "node", "key", "value"],
  get: ["client", "node", "key"],
  delete: ["client", "node", "key"],
  quorum: ["r", "w"],
  cut: ["node", "peer"],
  heal: ["node", "peer"],
  isolate: ["node"],
  crash: ["node"],
  restart: ["node"],
  join: ["node"],
  lookup: ["node", "key"],
  "heal-all": [],
  next: [],
};

/** An invalid action or link. The message is written for the user. */
export class PlaygroundError extends Error {
  override readonly name = "PlaygroundError";
}

const TEXT = /^[^\p{Cc}\p{Cs}]{1,40}$/u;

export function fieldOf(action: PlaygroundAction, field: Field): string | number {
  return (action as unknown as Record<Field, string | number>)[field];
}

/** Throws unless the action fits a cluster with these nodes and this replication factor. */
export function checkAction(
  action: PlaygroundAction,
  nodes: readonly string[],
  replicas: number,
): void {
  for (const field of ACTION_FIELDS[action.kind]) {
    const value = fieldOf(action, field);
    if (field === "r" || field === "w") {
      if (!isNamedLevel(value)) checkInteger(field.toUpperCase(), value, 1, replicas);
    } else if (!TEXT.test(String(value))) {
      throw new PlaygroundError(`The ${field} must have 1 to 40 printable characters.`);
    } else if ((field === "node" || field === "peer") && !nodes.includes(String(value))) {
      throw new PlaygroundError(`There is no node ${value}.`);
    }
  }
}

export function checkInteger(name: string, value: unknown, min: number, max: number): void {
  if (typeof value === "number" && Number.isInteger(value) && value >= min && value <= max) return;
  throw new PlaygroundError(`${name} must be an integer from ${min} to ${max}.`);
}
