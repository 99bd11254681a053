/** Classifies the core's messages, and describes its events and outcomes in sentences. */
import { fromBinary } from "../../core/base/utf8.ts";
import { type Key, userKeyOf } from "../../core/model/keys/key.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { Message } from "../../core/node/messages.ts";
import type { SubjectKind } from "../../core/stream/messages.ts";
import type { ClientOperation } from "../cluster/client-operation.ts";
import type { RequestSnapshot, Topic } from "./snapshot.ts";

const TOPICS: Partial<Record<Message["kind"], Topic>> = {
  hint: "hint",
  "hint-read": "hint",
  "read-repair": "repair",
  "anti-entropy": "anti-entropy",
  membership: "gossip",
  "slow-node": "gossip",
  "disk-health": "gossip",
  "tombstone-gc": "gc",
  "size-limit": "gossip",
  rebalance: "transfer",
  "commit-log": "transfer",
  "layout-request": "transfer",
  "layout-response": "transfer",
};

export const STREAM_TOPICS: Record<SubjectKind, Topic> = {
  partition: "transfer",
  bucket: "transfer",
  leaves: "anti-entropy",
  hints: "hint",
  backup: "transfer",
};

export function classify(message: Message): { kind: string; topic: Topic } {
  const kind = "payload" in message ? message.payload.kind : message.kind;
  return { kind, topic: TOPICS[message.kind] ?? "request" };
}

export function nameOf(key: Key): string {
  return fromBinary(userKeyOf(key));
}

export function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/** Returns undefined for routine events. */
export function describeEvent(node: string, event: CoreEvent): [Topic, string] | undefined {
  const key = "key" in event ? nameOf(event.key) : "";
  switch (event.kind) {
    case "request-forwarded":
      return ["request", `${node} forwards the request for ${key} to ${event.to}.`];
    case "hint-stored":
      return ["hint", `${node} stores a hint of ${key} for ${event.target}.`];
    case "hint-delivered":
      return ["hint", `${node} has delivered its hint of ${key} to ${event.target}.`];
    case "digest-mismatch":
      return ["repair", `${node} finds that ${event.peer} has a different version of ${key}.`];
    case "read-repaired":
      return ["repair", `${node} repairs ${key} on ${event.target}.`];
    case "anti-entropy-finished": {
      if (event.keysMoved === 0) return undefined;
      const keys = counted(event.keysMoved, "key");
      return ["anti-entropy", `${node} and ${event.peer} have repaired ${keys} by anti-entropy.`];
    }
    case "member-changed": {
      if ((event.before ?? "alive") === event.state) return undefined;
      const verb = event.by === "self" ? "declares" : "learns by gossip";
      return ["gossip", `${node} ${verb} that ${event.member} is ${event.state}.`];
    }
    case "accusation-refuted":
      return ["gossip", `${node} refutes the suspicion that it has failed.`];
    case "partition-received": {
      const rows = counted(event.rows, "key");
      return ["transfer", `${node} has received partition ${event.partition} with ${rows}.`];
    }
    case "tombstone-collected":
      return ["gc", `${node} removes the tombstone of ${key}.`];
    default:
      return undefined;
  }
}

export function describeRequest({ entry, outcome }: ClientOperation): RequestSnapshot {
  const { operation, client, status, returned: values = [] } = entry;
  const value = entry.value === undefined ? "" : ` = ${entry.value}`;
  const level = operation === "get" ? `R=${entry.r}` : `W=${entry.w}`;
  const text = `${operation} ${nameOf(entry.key)}${value} via ${entry.node}, ${level}`;
  let result: string = outcome?.kind.replace("-", " ") ?? "waiting";
  if (outcome?.kind === "failed") result = `${outcome.code}: ${outcome.detail}`;
  if (outcome?.kind === "found") {
    const listed = values.map((each) => `"${each}"`).join(" and ");
    result = values.length > 1 ? `${values.length} siblings: ${listed}` : listed;
  }
  return { id: entry.sequence, client, text, status, values, result };
}
