/**
 * The program of a simulated transaction, which stands for a Lua script or a `MULTI` block. It is a
 * list of requests, each of which runs as a command, and its result is the list of their replies.
 * A range lists keys. The caller of a script without writes counts as one that may only read.
 */
import { ByteReader, ByteWriter } from "../../core/base/bytes.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { callOf, type CommandCall } from "../../core/commands/command.ts";
import { CLEAR } from "../../core/commands/keys.ts";
import { GET, SET } from "../../core/commands/strings.ts";
import { commandNamed } from "../../core/commands/table.ts";
import { type Key, userKeyOf } from "../../core/model/keys/key.ts";
import type { Failed } from "../../core/protocol/outcomes.ts";
import { type ClientRequest, isReadOnly } from "../../core/protocol/requests.ts";
import {
  abortsProgram,
  type ListedKeys,
  type ListQuery,
  type ProgramEnd,
  type ProgramReply,
} from "../../core/protocol/transaction.ts";
import { readRequest } from "../../core/wire/request-decoder.ts";
import { writeRequest } from "../../core/wire/request-codec.ts";

const LISTING = "listing";

/** Yields each call or listing, and continues with its outcome. */
export type ScriptRun = Generator<
  | readonly [key: Key, call: CommandCall, mayWrite: boolean]
  | readonly [query: ListQuery, mayWrite: boolean],
  ProgramEnd | Failed,
  ProgramReply | ListedKeys | Failed
>;

/** The reply of one command, or the code of its error. */
export interface ScriptOutcome {
  readonly reply?: unknown;
  readonly error?: string;
}

/** Without `commits`, the script ends like one that has exceeded a limit. */
export function encodeScript(requests: readonly ClientRequest[], commits: boolean): Uint8Array {
  const program = new ByteWriter();
  program.u8(commits ? 1 : 0);
  for (const request of requests) {
    const writer = new ByteWriter();
    writeRequest(writer, request);
    program.blob(writer.finish());
  }
  return program.finish();
}

export function hasWrites(requests: readonly ClientRequest[]): boolean {
  return requests.some(({ operation }) => !isReadOnly(operation));
}

export function* runScript(program: Uint8Array): ScriptRun {
  const reader = new ByteReader(program);
  const commits = reader.u8() === 1;
  const result = new ByteWriter();
  const requests: ClientRequest[] = [];
  while (!reader.finished) requests.push(readRequest(new ByteReader(reader.blob()))!);
  const mayWrite = hasWrites(requests);
  for (const request of requests) {
    if (request.operation === "range") {
      const page = (yield [{ ...request.body, isChecked: true }, mayWrite]) as ListedKeys | Failed;
      if ("kind" in page) return page;
      result.binary(LISTING);
      result.binary(JSON.stringify(page.keys.map(([key]) => userKeyOf(key))));
      continue;
    }
    const call = callInScript(request);
    const outcome = (yield [request.key, call, mayWrite]) as ProgramReply | Failed;
    if (outcome.kind !== "failed") {
      result.binary(call.command.name);
      call.command.reply.write(result, outcome.reply);
    } else if (abortsProgram(outcome)) return outcome;
    else result.binary(outcome.code);
  }
  return { result: result.finish(), commits };
}

export function outcomesOf(result: Uint8Array): readonly ScriptOutcome[] {
  const reader = new ByteReader(result);
  const outcomes: ScriptOutcome[] = [];
  while (reader.remaining > 0 && !reader.failed) {
    const name = reader.binary();
    const command = commandNamed(name);
    if (name === LISTING) outcomes.push({ reply: JSON.parse(reader.binary()) });
    else outcomes.push(command ? { reply: command.reply.read(reader) } : { error: name });
  }
  return outcomes;
}

/** In a program, a get, a put and a delete are commands too. */
function callInScript({ operation, body, value, ttlMs }: ClientRequest): CommandCall {
  if (operation === "query" || operation === "mutate") return body;
  if (operation === "get") return callOf(GET, []);
  if (operation === "delete") return callOf(CLEAR, undefined);
  return callOf(SET, ttlMs > 0 ? [value, utf8Encode("PX"), utf8Encode(`${ttlMs}`)] : [value]);
}
