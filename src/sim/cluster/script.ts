/**
 * The program of a simulated transaction, which stands for a Lua script or a `MULTI` block. It is a
 * list of requests, and its result is the list of their outcomes.
 */
import { ByteReader, ByteWriter } from "../../core/base/bytes.ts";
import type { Failed, Outcome } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { abortsProgram, type ProgramEnd } from "../../core/protocol/transaction.ts";
import { readOutcome, writeOutcome } from "../../core/protocol/outcome-codec.ts";
import { readRequest, writeRequest } from "../../core/wire/request-codec.ts";

/** Yields each request, and continues with its outcome. */
export type ScriptRun = Generator<ClientRequest, ProgramEnd | Failed, Outcome>;

/** Without `commits`, the script ends like one that has exceeded a limit. */
export function encodeScript(requests: readonly ClientRequest[], commits: boolean): Uint8Array {
  return Uint8Array.of(commits ? 1 : 0, ...encodeList(requests, writeRequest));
}

export function* runScript(program: Uint8Array): ScriptRun {
  const outcomes: Outcome[] = [];
  for (const request of decodeList(program.subarray(1), readRequest)) {
    const outcome = yield request;
    if (outcome.kind === "failed" && abortsProgram(outcome)) return outcome;
    outcomes.push(outcome);
  }
  return { result: encodeList(outcomes, writeOutcome), commits: program[0] === 1 };
}

export function outcomesOf(result: Uint8Array): readonly Outcome[] {
  return decodeList(result, readOutcome);
}

function encodeList<T>(items: readonly T[], write: (to: ByteWriter, item: T) => void): Uint8Array {
  const list = new ByteWriter();
  for (const item of items) {
    const writer = new ByteWriter();
    write(writer, item);
    list.blob(writer.finish());
  }
  return list.finish();
}

function decodeList<T>(bytes: Uint8Array, read: (from: ByteReader) => T | undefined): T[] {
  const list = new ByteReader(bytes);
  const items: T[] = [];
  while (!list.finished) items.push(read(new ByteReader(list.blob()))!);
  return items;
}
