/** A `callCluster` with one member, for the scenarios of direct commits. */
import assert from "node:assert/strict";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import { asLocal } from "#src/core/protocol/call-id.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import {
  type CallCluster,
  callCluster,
  type OpenRequest,
  type RequestFields,
} from "./log-calls.ts";
import type { CrashOptions, NodeHandle } from "#src/sim/cluster/node-handle.ts";

export const NODE = "n1";
export const PLAIN_GET: RequestFields = { operation: "get", ignoresContext: true };
export const POWER_CUT: CrashOptions = { crashScope: "machine" };

export function putOf(value: string): RequestFields {
  return { operation: "put", value: utf8Encode(value), ignoresContext: true };
}

export function valueOf({ outcome, result }: OpenRequest): unknown {
  return outcome?.kind === "found" ? utf8Decode(outcome.siblings[0]!.value) : result;
}

export interface OneMember extends CallCluster {
  readonly node: NodeHandle;
  /** Like `send`, with the call ID of a caller in the node's process. */
  readonly local: (line: string, fields?: RequestFields, forMs?: number) => OpenRequest;
  /** Returns a batch that puts the value into each of the keys. */
  readonly batchOf: (value: string, ...names: readonly string[]) => RequestFields;
  /** Returns the number of entries that the log has got since the start. */
  readonly entryCount: () => number;
}

/** The first commit of a term takes an entry, so the key has the value 0 and the log is idle. */
export function oneMember(options: Partial<SimulationOptions> = {}): OneMember {
  const cluster = callCluster({ nodes: 1, replicas: 1, ...options });
  const { sim, send, newCall, logOf, first } = cluster;
  const local = (line: string, fields: RequestFields = {}, forMs?: number): OpenRequest =>
    send(NODE, line, { call: asLocal(newCall()), ...fields }, forMs);
  assert.equal(local("", putOf("0"), 1_000).result, "stored");
  const { sequence } = logOf(first).tail!;
  const batchOf = (value: string, ...names: readonly string[]): RequestFields => {
    const fields = { value: utf8Encode(value), ttlMs: 0, context: EMPTY_BYTES };
    const items = names.map((name) => {
      return { operation: "put", key: cluster.client.keyOf(name), ...fields } as const;
    });
    return { operation: "batch", key: items[0]!.key, body: { checks: [], items } };
  };
  const entryCount = (): number => logOf(first).tail!.sequence - sequence;
  return { ...cluster, node: sim.node(NODE), local, batchOf, entryCount };
}
