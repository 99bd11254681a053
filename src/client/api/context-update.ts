/**
 * The read and the write of `update` where mutations are unavailable: a get, and a put or delete
 * with its context. A `cas` bucket treats the context as a condition. An overlay creates siblings
 * instead.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { ReadWriteOptions } from "../request/call-options.ts";
import type { SuccessOutcome } from "../request/call.ts";
import { Context } from "../request/context.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { type KeyRef, sendRequest } from "./key-request.ts";
import type { UpdateBase } from "./update.ts";

export function hasPlainValuesOnly({ mode, scope }: KeyRef): boolean {
  return mode === "cas" || scope.backend.isOverlay === true;
}

export function readPlainValue(ref: KeyRef, options: ReadWriteOptions): Promise<SuccessOutcome> {
  return sendRequest(ref, { operation: "get", value: EMPTY_BYTES }, options, (done) => done);
}

export async function readContextBase(ref: KeyRef, options: ReadWriteOptions): Promise<UpdateBase> {
  const read = await readPlainValue(ref, options);
  const values = read.kind === "found" ? read.siblings.map(({ value }) => value) : [];
  const context = new Context(read.context);
  return {
    values,
    write: async (value, ttlMs, writeOptions) => {
      if (value === undefined && values.length === 0) return "applied";
      const operation = value === undefined ? "delete" : "put";
      const expiry = value === undefined ? {} : expiryOptions(ttlMs);
      const request = { operation, value: value ?? EMPTY_BYTES } as const;
      try {
        return await sendRequest(
          ref,
          request,
          { ...writeOptions, context, ...expiry },
          () => "applied" as const,
        );
      } catch (error) {
        if (GrammeError.is(error, "CONFLICT")) return { current: undefined };
        throw error;
      }
    },
  };
}

function expiryOptions(ttlMs: number | undefined): {
  readonly ttlMs?: number;
  readonly keepsTtl?: true;
} {
  if (ttlMs === undefined) return { keepsTtl: true };
  return ttlMs === Infinity ? {} : { ttlMs };
}
