/**
 * Redis commands on the key of a `cas` bucket, which is one text and has no parts. Looks and
 * changes are worked out here, on a record that stands for the version that was read, and what
 * comes of it is put if that version is still there.
 *
 * So `SET NX`, `GETSET` and `INCR` are linearizable there: they fail without a majority, and never
 * have two winners.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Done } from "../../../../client/request/call.ts";
import { Context } from "../../../../client/request/context.ts";
import { GrammeError } from "../../../../client/request/gramme-error.ts";
import { requestContext } from "../../../../client/request/version.ts";
import { EMPTY_BYTES } from "../../../../core/base/bytes.ts";
import { versionIn } from "../../../../core/protocol/cas-terms.ts";
import { encodeRecord } from "../../../../core/model/causality/record-codec.ts";
import { EMPTY_RECORD, type Record } from "../../../../core/model/causality/record.ts";
import { type Change, decodeChange } from "../../../../core/model/crdt/change.ts";
import { type Changed, changedBy } from "../../../../core/model/crdt/changed.ts";
import { textShown } from "../../../../core/model/crdt/view.ts";
import type { ClientRequest, Operation } from "../../../../core/protocol/requests.ts";
import { Refusal } from "../../resp/refusal.ts";

type Asking = (request: ClientRequest) => Promise<Done>;

const ROUNDS_MAX = 100;
const NO_TIME = 0;

export async function askRegister(request: ClientRequest, asking: Asking): Promise<Done> {
  const ask = (operation: Operation, value: Uint8Array, seen: Uint8Array): Promise<Done> => {
    const expected = seen.length === 0 ? {} : { context: new Context(seen) };
    const context = requestContext("cas", operation, expected);
    return asking({ ...request, operation, value, context });
  };
  const { operation, value, context } = request;
  if (operation !== "look" && operation !== "change") return ask(operation, value, context);
  for (let round = 1; ; round++) {
    const read = await ask("get", EMPTY_BYTES, EMPTY_BYTES);
    const record = recordFor(read);
    if (operation === "look") return shown(record, read);
    const change = decodeChange(value);
    if (change === undefined) throw new Refusal("ERR increment would produce NaN or Infinity");
    const { delta, before } = changed(record, change, 0);
    if (delta.context.length === 0) return shown(before, read);
    const text = textOf(record.join(delta));
    try {
      return shown(before, await ask(text ? "put" : "delete", text ?? EMPTY_BYTES, read.context));
    } catch (error) {
      if (!GrammeError.is(error) || error.code !== "CONFLICT" || round === ROUNDS_MAX) throw error;
      await sleep(Math.random() * round);
    }
  }
}

/** Its one dot is named after the version. */
function recordFor(read: Done): Record {
  if (read.kind !== "found") return EMPTY_RECORD;
  const put = { kind: "put", path: "", value: read.siblings[0]!.value, when: "always" } as const;
  const version = versionIn(read.context)!.change;
  return changed(EMPTY_RECORD, { shape: "text", steps: [put] }, version).delta;
}

function changed(record: Record, change: Change, name: number): Changed {
  const author = { high: (name / 2 ** 32) | 0, low: name | 0, epoch: 1, n: 1, wallMs: NO_TIME };
  const result = changedBy(record, change, author);
  if ("code" in result) throw new GrammeError(result.code, result.detail);
  return result;
}

function textOf(record: Record): Uint8Array | undefined {
  if (record.dots.every(({ path }) => path === "")) return textShown(record, NO_TIME);
  throw new Refusal("ERR a cas bucket holds strings alone, and they do not expire");
}

function shown(record: Record, { context, receipt }: Done): Done {
  return { kind: "shown", parts: encodeRecord(record), context, receipt };
}
