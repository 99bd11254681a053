/**
 * A test backend that records requests and responds from a script. Like a real backend, it never
 * responds synchronously from `submit`.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { type CallFailure, type CallOutcome, unavailable } from "../../core/retry/call-outcome.ts";
import { type Outcome, failed } from "../../core/protocol/outcomes.ts";
import { type ClientRequest } from "../../core/protocol/requests.ts";
import type { BucketSettings, Catalogue } from "../../core/model/buckets/catalogue.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import type { Backend, OutcomeCallback } from "./backend.ts";
import { encodeConflict } from "../../core/protocol/atomic-batch.ts";

export type Script = (request: ClientRequest, index: number) => CallOutcome | "silence";

export class ScriptedBackend implements Backend {
  readonly requests: ClientRequest[] = [];
  readonly cancelled: number[] = [];
  closeCount = 0;
  /** The callback of the latest request, so that a test can call it late or twice. */
  lastSettle: OutcomeCallback | undefined = undefined;
  readonly #script: Script;
  #layout: Layout = LAYOUT;

  constructor(script: Script) {
    this.#script = script;
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    const index = this.requests.push(request) - 1;
    this.lastSettle = settle;
    const outcome = this.#script(request, index);
    if (outcome !== "silence") queueMicrotask(() => settle(outcome));
    return index + 1;
  }

  cancel(id: number): void {
    this.cancelled.push(id);
  }

  layout(): Layout {
    return this.#layout;
  }

  async declare(bucket: string, settings: BucketSettings): Promise<void> {
    const catalogue = this.#layout.catalogue.with(bucket, settings) as Catalogue;
    this.#layout = new Layout({ ...LAYOUT.data, catalogue });
  }

  async admin(): Promise<CallFailure> {
    return unavailable("this backend has no nodes");
  }

  async copy(): Promise<CallFailure> {
    return unavailable("this backend has no rows");
  }

  async close(): Promise<void> {
    this.closeCount++;
  }
}

/** Three nodes that own every partition. Each is the preferred coordinator of a third. */
const LAYOUT = new Layout({
  epoch: 1,
  clusterId: "scripted",
  strategy: "by-hand",
  replicas: 3,
  partitionCount: 16,
  nodes: ["n1", "n2", "n3"].map((id, index) => ({
    id: nodeId(id),
    address: `127.0.0.1:${7411 + index}`,
    weight: 1,
    zone: "",
  })),
  ownerIndexes: Uint16Array.from({ length: 48 }, (_, at) => (Math.floor(at / 3) + at) % 3),
});

const RECEIPT = {
  coordinator: nodeId("n1"),
  epoch: 1,
  needed: 2,
  answered: 0b111,
  stored: 0b101,
  hinted: 0,
  siblings: 1,
};

export function foundTexts(texts: readonly string[], context = "seen"): Outcome {
  const siblings = texts.map((text, index) => ({ value: utf8Encode(text), writtenMs: 9 - index }));
  return { kind: "found", siblings, context: utf8Encode(context), receipt: RECEIPT };
}

/** The response to an atomic batch that has committed. */
export const COMMITTED: Outcome = {
  kind: "result",
  result: EMPTY_BYTES,
  context: EMPTY_BYTES,
  receipt: RECEIPT,
};

/** The response to an atomic batch whose first check has found this value instead. */
export function conflictWith(text: string): Outcome {
  const found = { index: 0, version: { high: 0, low: 2 }, values: [utf8Encode(text)] };
  return failed("CONFLICT", "the key has changed", { context: encodeConflict([found]) });
}

export const NOT_FOUND: Outcome = { kind: "not-found", context: EMPTY_BYTES, receipt: RECEIPT };
export const STORED: Outcome = { kind: "stored", context: utf8Encode("new"), receipt: RECEIPT };
export const UNKNOWN: Outcome = failed("OUTCOME_UNKNOWN", "replicas were lost", {
  needed: 2,
  got: 1,
});
export const NO_QUORUM: Outcome = failed("QUORUM_NOT_MET", "too few replicas", {
  needed: 2,
  got: 1,
});

export function deleted(existed: boolean): Outcome {
  return { kind: "deleted", existed, context: EMPTY_BYTES, receipt: RECEIPT };
}
