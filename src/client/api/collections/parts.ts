/**
 * The two calls that counters, maps and sets are made of: a look at some parts of a key, and a
 * change of them.
 */
import { AssertionFailure } from "../../../core/base/assert.ts";
import { fromBinary, toBinary } from "../../../core/base/utf8.ts";
import { decodeRecord } from "../../../core/model/causality/record-codec.ts";
import type { Record } from "../../../core/model/causality/record.ts";
import type { Step } from "../../../core/model/crdt/change.ts";
import { encodeChange } from "../../../core/model/crdt/change.ts";
import { encodeLook } from "../../../core/model/crdt/look.ts";
import { partPath, type Shape } from "../../../core/model/crdt/shape.ts";
import { partsShown } from "../../../core/model/crdt/view.ts";
import type { BucketMode, Operation } from "../../../core/protocol/requests.ts";
import { clientRequest, TTL_MS_MAX } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { Done, Line } from "../../request/call.ts";
import { Call } from "../../request/call.ts";
import type { AnyOptions, ChangeOptions, GetOptions } from "../../request/call-options.ts";
import { checkOptions, readLevel, requestTimeoutMs, writeLevel } from "../../request/call-options.ts";
import { GrammeError } from "../../request/gramme-error.ts";

export interface PartsOf {
  readonly line: Line;
  readonly mode: BucketMode;
  readonly key: Key;
  readonly shape: Shape;
}

/** What is over was left out by the node, whose clock counts. */
export const BEFORE_ANY_END = 0;

export class Parts {
  readonly #of: PartsOf;

  constructor(of: PartsOf) {
    this.#of = of;
  }

  /** Names with their values: of these parts as far as they are there, or of all. */
  async look(
    options: GetOptions | undefined,
    names?: readonly string[],
  ): Promise<ReadonlyMap<string, Uint8Array>> {
    const { shape } = this.#of;
    const paths = names?.map((name) => this.path(name));
    const checked = checkOptions("get", options);
    return this.#shown(await this.#ask("look", encodeLook({ shape, paths }), checked));
  }

  /** Answers what there was before of the parts that the steps name. */
  async change(
    steps: readonly Step[],
    options: ChangeOptions | undefined,
  ): Promise<ReadonlyMap<string, Uint8Array>> {
    const { shape } = this.#of;
    const checked = checkOptions("change", options);
    return this.#shown(await this.#ask("change", encodeChange({ shape, steps }), checked));
  }

  /** All of it is gone after so long; without a time it stays. Nothing happens where nothing is. */
  async expire(ttlMs: number | undefined, options: ChangeOptions | undefined): Promise<void> {
    if (ttlMs !== undefined && !(Number.isInteger(ttlMs) && ttlMs > 0 && ttlMs <= TTL_MS_MAX)) {
      const problem = `ttlMs must be an integer from 1 to ${TTL_MS_MAX}, got ${ttlMs}`;
      throw new GrammeError("INVALID_ARGUMENT", problem);
    }
    const step =
      ttlMs === undefined
        ? ({ kind: "live", untilMs: 0 } as const)
        : ({ kind: "last", ms: ttlMs } as const);
    await this.change([step], options);
  }

  path(name: string): string {
    return partPath(this.#of.shape, toBinary(name));
  }

  #shown(record: Record): ReadonlyMap<string, Uint8Array> {
    const shown = new Map<string, Uint8Array>();
    for (const [name, value] of partsShown(record, this.#of.shape, BEFORE_ANY_END)) {
      shown.set(fromBinary(name), value);
    }
    return shown;
  }

  #ask(operation: Operation, value: Uint8Array, options: AnyOptions): Promise<Record> {
    const { line, mode, key } = this.#of;
    const request = clientRequest({
      operation,
      key,
      value,
      mode,
      r: readLevel(options),
      w: writeLevel(options),
      pr: options.pr ?? "default",
      pw: options.pw ?? "default",
      session: options.session ?? false,
      timeoutMs: requestTimeoutMs(options),
    });
    return new Promise((resolve, reject) => {
      new Call(line, request, options, { read: recordIn, resolve, reject }).start();
    });
  }
}

export function recordIn(done: Done): Record {
  const record = done.kind === "shown" ? decodeRecord(done.parts) : undefined;
  if (record === undefined) throw new AssertionFailure(`${done.kind} does not show any parts`);
  return record;
}
