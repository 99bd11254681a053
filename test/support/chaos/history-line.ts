/**
 * One client operation as a line of JSON, written by the client process and read by the checking
 * process. Bytes are base64. Times are milliseconds since the start of the run, on the machine's
 * monotonic clock, which all processes share.
 */
import type { SimulatedBucket } from "#src/sim/cluster/settings.ts";
import { readFileSync } from "node:fs";
import type { SipKey } from "#src/core/base/hashes/siphash.ts";
import { bucketOf, type Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { FailureCode, CoreReceipt } from "#src/core/protocol/outcomes.ts";
import type { OperationKind } from "#src/core/protocol/requests.ts";
import {
  type OperationStatus,
  type RequestAttempt,
  RecordedEntry,
} from "#src/sim/cluster/history.ts";

export interface HistoryLine {
  readonly client: string;
  readonly operation: OperationKind;
  readonly key: Key;
  readonly r: number;
  readonly w: number;
  readonly session: boolean;
  readonly value: string | undefined;
  readonly inputContext: string;
  readonly invokedAt: number;
  readonly completedAt: number;
  readonly status: Exclude<OperationStatus, "open">;
  readonly code: FailureCode | undefined;
  readonly detail: string | undefined;
  readonly returned: readonly string[] | undefined;
  readonly sealed: string;
  readonly receipt: CoreReceipt | undefined;
  readonly tries: readonly RequestAttempt[];
}

const NO_NODE = "" as NodeId;

/** Converts lines to history entries, numbered in invocation order across all clients. */
export function entriesOf(lines: readonly HistoryLine[], secret: SipKey): RecordedEntry[] {
  const ordered = lines.toSorted((left, right) => left.invokedAt - right.invokedAt);
  return ordered.map((line, sequence) => entryOf(line, sequence, secret));
}

export function readHistory(file: string): readonly HistoryLine[] {
  const lines = readFileSync(file, "utf8").split("\n");
  return lines.filter((line) => line !== "").map((line) => JSON.parse(line) as HistoryLine);
}

function entryOf(line: HistoryLine, sequence: number, secret: SipKey): RecordedEntry {
  const { client, operation, key, r, w, session, value, invokedAt } = line;
  const entry = new RecordedEntry(secret, {
    client,
    sequence,
    node: line.receipt?.coordinator ?? NO_NODE,
    operation,
    key,
    bucket: bucketOf(key) as SimulatedBucket,
    r,
    w,
    session,
    ttlMs: 0,
    value,
    inputContext: line.inputContext === "" ? undefined : bytesOf(line.inputContext),
    invokedAt,
  });
  entry.attempts.push(...line.tries);
  entry.completedAt = line.completedAt;
  entry.status = line.status;
  entry.code = line.code;
  entry.returned = line.returned;
  entry.receipt = line.receipt;
  entry.sealed = bytesOf(line.sealed);
  return entry;
}

export function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("base64");
}

export function bytesOf(text: string): Uint8Array {
  return new Uint8Array(Buffer.from(text, "base64"));
}
