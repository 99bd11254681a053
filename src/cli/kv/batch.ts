/**
 * `gramme batch`: runs many independent puts. A batch is not a transaction: failures are reported
 * by key, and the other keys are stored.
 *
 *     gramme batch a 1 b 2 c 3         pairs
 *     gramme batch - < lines           one JSON object per line, {"key": …, "value": …}
 *
 * Concurrency is bounded, so excess puts queue in this process rather than in the cluster.
 */
import type { Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { tupleFromJson } from "../../client/request/tuple-json.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import { utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import { sendRequest, withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT, type ExitCode } from "../shared/exit-codes.ts";
import { errorDocument, exitCodeOfError } from "../shared/failure.ts";
import { addExamples } from "../shared/flags.ts";
import { readInput } from "../shared/input.ts";
import { print, printJson, printError } from "../shared/output.ts";
import { requestFlags, buildRequest, type RequestFlags } from "./request-flags.ts";
import { toFullKey } from "../../client/request/user-key.ts";

interface Pair {
  /** The key as it was written in the input, for error messages. */
  readonly name: string;
  readonly key: UserKey;
  readonly value: Uint8Array;
}

interface PairFailure {
  readonly key: string;
  readonly error: unknown;
}

const IN_FLIGHT_MAX = 64;
/** The limit on printed errors. An unreachable cluster causes thousands of identical ones. */
const PRINTED_ERRORS_MAX = 10;

export function defineBatch(command: Command): void {
  command.argument("<key value...>", "key-value pairs, or - to read JSON lines from stdin");
  requestFlags(command, ["write"]);
  addExamples(command, [
    ["gramme batch a 1 b 2 c 3", ""],
    ["gramme batch - < lines", 'each line is like {"key":"a","value":"1"}'],
  ]);
  command.action(async (args: readonly string[], flags: RequestFlags) => {
    const pairs =
      args.length === 1 && args[0] === "-" ? await readPairsFromStdin() : pairsFromArgs(args);
    // An invalid key is reported even if the cluster is unreachable.
    for (const { key } of pairs) toFullKey(flags.bucket, key);
    await withCluster(flags, async (client) => {
      const requests = pairs.map(({ name, key, value }) => ({
        key: name,
        request: buildRequest(client, "put", flags, { key, value }),
      }));
      const startedAt = performance.now();
      const failures = await putAll(client, requests);
      report(flags, { count: pairs.length, failures, elapsedMs: performance.now() - startedAt });
    });
  });
}

async function putAll(
  client: RemoteClient,
  requests: readonly { readonly key: string; readonly request: ReturnType<typeof buildRequest> }[],
): Promise<readonly PairFailure[]> {
  const failures: PairFailure[] = [];
  let next = 0;
  const worker = async (): Promise<void> => {
    while (next < requests.length) {
      const { key, request } = requests[next++]!;
      try {
        await sendRequest(client, request);
      } catch (error) {
        failures.push({ key, error });
      }
    }
  };
  await Promise.all(Array.from({ length: Math.min(IN_FLIGHT_MAX, requests.length) }, worker));
  return failures;
}

function report(
  flags: RequestFlags,
  batch: {
    readonly count: number;
    readonly failures: readonly PairFailure[];
    readonly elapsedMs: number;
  },
): void {
  const { count, failures, elapsedMs } = batch;
  const stored = count - failures.length;
  process.exitCode = worstExitCode(failures);
  if (flags.json) {
    const errors = failures.map(({ key, error }) => ({ key, ...errorDocument(error) }));
    const ms = Math.round(elapsedMs * 1_000) / 1_000;
    return printJson({ stored, failed: failures.length, errors, elapsedMs: ms });
  }
  for (const { key, error } of failures.slice(0, PRINTED_ERRORS_MAX)) {
    printError(`${JSON.stringify(key)}: ${errorDocument(error).message}`);
  }
  if (failures.length > PRINTED_ERRORS_MAX) {
    printError(`and ${failures.length - PRINTED_ERRORS_MAX} more`);
  }
  print(`stored ${stored} of ${count}`);
}

/** Returns the code that most needs attention: bug, unknown outcome, unavailable, then rejected. */
function worstExitCode(failures: readonly PairFailure[]): ExitCode {
  const codes = new Set(failures.map(({ error }) => exitCodeOfError(error)));
  const bySeverity = [EXIT.bug, EXIT.unknownOutcome, EXIT.unavailable, EXIT.usage, EXIT.conflict];
  return bySeverity.find((code) => codes.has(code)) ?? EXIT.ok;
}

function pairsFromArgs(args: readonly string[]): readonly Pair[] {
  if (args.length % 2 !== 0) {
    const last = JSON.stringify(args.at(-1));
    throw new CommandError(EXIT.usage, `expected key-value pairs, but key ${last} has no value`);
  }
  const pairs: Pair[] = [];
  for (let at = 0; at < args.length; at += 2) {
    pairs.push({ name: args[at]!, key: utf8Encode(args[at]!), value: utf8Encode(args[at + 1]!) });
  }
  return pairs;
}

async function readPairsFromStdin(): Promise<readonly Pair[]> {
  const text = utf8Decode(await readInput());
  if (text === undefined) {
    const hint = "convert it to UTF-8, or store each binary value with gramme put";
    throw new CommandError(EXIT.usage, "standard input is not valid UTF-8", hint);
  }
  return text
    .split("\n")
    .flatMap((line, index) => (line.trim() === "" ? [] : [parsePair(line, index)]));
}

/** Parses one input line. It accepts the lines that `gramme scan --json` prints. */
function parsePair(line: string, index: number): Pair {
  const invalid = (problem: string): CommandError =>
    new CommandError(EXIT.usage, `line ${index + 1}: ${problem}, got ${line.slice(0, 80)}`);
  const decode = (text: string, field: string, encoding: unknown = "utf8"): Uint8Array => {
    if (encoding === "utf8") return utf8Encode(text);
    if (encoding !== "base64") throw invalid(`${field} must be "utf8" or "base64"`);
    const bytes = Buffer.from(text, "base64");
    if (bytes.toString("base64") !== text) throw invalid("expected valid base64");
    return bytes;
  };
  const { key, keyEncoding, tuple, value, encoding, ...rest } = tryParseJson(line) as Record<
    string,
    unknown
  >;
  const isPlain = typeof key === "string" && tuple === undefined;
  const isTuple = tuple !== undefined && key === undefined && keyEncoding === undefined;
  if (!(isPlain || isTuple) || typeof value !== "string") {
    throw invalid('expected {"key": string, "value": string}');
  }
  const [unknown] = Object.keys(rest);
  if (unknown !== undefined) throw invalid(`unknown field ${JSON.stringify(unknown)}`);
  return {
    name: isPlain ? key : JSON.stringify(tuple),
    key: isPlain
      ? decode(key, "keyEncoding", keyEncoding)
      : tupleFromJson(tuple, `the tuple in line ${index + 1}`),
    value: decode(value, "encoding", encoding),
  };
}

function tryParseJson(line: string): object {
  try {
    return Object(JSON.parse(line)) as object;
  } catch {
    return {};
  }
}
