/**
 * Prints a run as readable lines, for `npm run sim -- --trace`.
 *
 *        102.038 n1 → n2   sends write 81 default/cart {...}
 *        103.110 n2 disk   3 durable
 *        103.402 n1 event  request-finished outcome stored ...
 *
 * The transcript is an ordinary observer, so it does not affect the run.
 */
import type { Instant } from "#src/core/base/instant.ts";
import { utf8Decode } from "#src/core/base/utf8.ts";
import type { NodeIdentity } from "#src/core/cluster/identity/identity.ts";
import { formatActor } from "#src/core/model/causality/actor.ts";
import type { CausalContext } from "#src/core/model/causality/context.ts";
import { decodeRecord } from "#src/core/model/causality/record-codec.ts";
import type { CausalRecord } from "#src/core/model/causality/record.ts";
import { registerValue } from "#src/core/model/causality/register.ts";
import type { CoreEvent } from "#src/core/node/events.ts";
import type { Message } from "#src/core/node/messages.ts";
import { rowsOf } from "#src/core/protocol/messages.ts";
import type { CallOutcome } from "#src/core/retry/call-outcome.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import type { Observer } from "#src/sim/cluster/observer.ts";

/**
 * Returns an observer that passes one line per event to `sink`. If `filter` is set, such as to a
 * key, node or value, only lines that contain it are passed.
 *
 * @example
 * ```ts
 * runSeed(7, drawRun(7), { prepare: (sim) => sim.observe(transcript(console.log, "n2")) });
 * ```
 */
export function transcript(sink: (line: string) => void, filter = ""): Observer {
  const print = (at: Instant, source: string, text: string): void => {
    const line = `${at.toFixed(3).padStart(12)} ${source.padEnd(9)} ${text}`;
    if (line.includes(filter)) sink(line);
  };
  return {
    onInvoke: (entry, at) =>
      print(at, entry.client, `request to ${entry.node}: ${describeInvocation(entry)}`),
    onReply: (entry, outcome, at) => print(at, entry.client, describeCompletion(entry, outcome)),
    onEvent: (node, event, at) => print(at, `${node} event`, describeEvent(event)),
    onPersist: (node, writes, token, at) => {
      for (const { key } of writes) print(at, `${node} disk`, `${key} written with token ${token}`);
    },
    onDurable: (node, token, at) => print(at, `${node} disk`, `${token} durable`),
    onSend: (from, to, message, at) =>
      print(at, `${from} → ${to}`, `sends ${describeMessage(message)}`),
    onReceive: (from, to, message, at) => print(at, `${to} ← ${from}`, describeMessage(message)),
    onCrash: (node, at) => print(at, node, "CRASHED"),
    onRestart: (node, kind, at) => print(at, node, `RESTARTED ${kind}`),
    onBoot: (node, identity, at) => print(at, node, `BOOTED ${describeIdentity(identity)}`),
    onFailed: (node, problem, at) => print(at, node, `FAILED: ${problem}`),
    onFault: (kind, node, key, at) => print(at, node ?? "", `fault: ${kind} ${key ?? ""}`),
  };
}

function describeRecord(record: CausalRecord): string {
  const dots = record.dots.map((dot) => {
    const value = utf8Decode(registerValue(dot)) ?? "(bytes)";
    return `${formatActor(dot)}#${dot.n} ${value}`;
  });
  return `{${describeContext(record.context)} | ${dots.join(", ")}}`;
}

function describeContext(context: CausalContext): string {
  return context
    .map((entry) => `${formatActor(entry)}≤${[entry.n, ...entry.ahead].join(".")}`)
    .join(" ");
}

function describeBytes(bytes: Uint8Array): string {
  if (bytes.length === 0) return "nothing";
  const record = decodeRecord(bytes);
  return record === undefined ? `${bytes.length} malformed bytes` : describeRecord(record);
}

function describeMessage(message: Message): string {
  switch (message.kind) {
    case "hello":
      return `hello, generation ${message.generation}`;
    case "write": {
      const rows = rowsOf(message).map(({ key, delta }) => `${key} ${describeBytes(delta)}`);
      return `write ${message.id} ${rows.join(", ")}`;
    }
    case "read":
      return `read ${message.id} ${message.key}`;
    case "read-response":
      return `read-response ${message.id} ${describeBytes(message.record)}`;
    case "rejected":
      return `rejected ${message.id} ${message.reason}`;
    case "read-repair":
      return `read-repair ${message.key} ${describeBytes(message.record)}`;
    case "forward-request": {
      const { id, operation, key } = message.request;
      return `forward-request ${id} ${operation} ${key}`;
    }
    case "forward-response":
      return `forward-response ${message.id} ${describeOutcome(message.outcome)}`;
    case "write-ack":
    case "conflict-ack":
    case "digest-match":
    case "ping":
    case "pong":
      return `${message.kind} ${message.id}`;
    default:
      return message.kind;
  }
}

function describeEvent(event: CoreEvent): string {
  const { kind, ...details } = event;
  const parts = Object.entries(details).map(([name, value]) => `${name} ${String(value)}`);
  return [kind, ...parts].join(" ");
}

function describeIdentity(identity: NodeIdentity): string {
  const { actor, generation, leaseEnd, bootFloor } = identity;
  const source = formatActor({ ...actor, epoch: leaseEnd });
  return `${source}, boot floor ${bootFloor}, generation ${generation}`;
}

function describeInvocation(entry: HistoryEntry): string {
  const { operation, key, value, r, w, inputContext, sequence } = entry;
  const level = operation === "get" ? `r ${r}` : `w ${w}`;
  const context = inputContext === undefined ? "" : ` with ${describeContext(inputContext)}`;
  return `#${sequence} ${operation} ${key} ${value ?? ""} ${level}${context}`;
}

function describeCompletion(entry: HistoryEntry, outcome: CallOutcome): string {
  const context = entry.context === undefined ? "" : ` ${describeContext(entry.context)}`;
  const values = entry.returned === undefined ? "" : ` [${entry.returned.join(", ")}]`;
  const { sequence, operation, key, status, attempts } = entry;
  const result = `${status}${attempts.length > 1 ? ` after ${attempts.length} attempts` : ""}`;
  const details = `${describeOutcome(outcome)}${values}${context}`;
  return `#${sequence} ${operation} ${key} ${result}: ${details}`;
}

function describeOutcome(outcome: CallOutcome): string {
  if (outcome.kind !== "failed") return outcome.kind;
  return `${outcome.code} needed ${outcome.needed} got ${outcome.got}`;
}
