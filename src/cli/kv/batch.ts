/** `gramme batch`: stores several values with independent puts, and reports each that fails. */
import type { Command } from "commander";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { mapConcurrent } from "../../client/request/map-concurrent.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import { formatCount } from "../../core/base/format-count.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { sendRequest, withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT, exitCodeOf } from "../shared/exit-codes.ts";
import { errorDocument } from "../shared/failure.ts";
import { addExamples } from "../shared/flags.ts";
import { print, printError, printJson } from "../shared/output.ts";
import { buildRequest, type RequestFlags, requestFlags, ttlFlag } from "./request-flags.ts";

interface FailedPut {
  readonly key: string;
  readonly error: GrammeError;
}

export function defineBatch(command: Command): void {
  ttlFlag(requestFlags(command.argument("<pairs...>", "KEY VALUE, repeated"), ["write"]));
  addExamples(command, [["gramme batch user:1 alice user:2 bob", ""]]);
  command.action(async (args: readonly string[], flags: RequestFlags) => {
    const pairs = parsePairs(args, flags.bucket);
    const results = await withCluster(flags, (client) => {
      return mapConcurrent([...pairs], async ([key, value]): Promise<FailedPut[]> => {
        try {
          await sendRequest(client, buildRequest("put", flags, { key, value }));
          return [];
        } catch (error) {
          if (GrammeError.is(error)) return [{ key, error }];
          throw error;
        }
      });
    });
    report(pairs.size, results.flat(), flags);
  });
}

/** Validates every pair before the first is sent, so that an invalid batch has no effect. */
function parsePairs(args: readonly string[], bucket: string): Map<string, Uint8Array> {
  const pairs = new Map<string, Uint8Array>();
  for (let at = 0; at < args.length; at += 2) {
    const [key, value] = [args[at]!, args[at + 1]];
    if (value === undefined || pairs.has(key)) {
      const problem = value === undefined ? "has no value" : "appears twice";
      const remedy = "pass each key once, followed by its value";
      throw new CommandError(EXIT.usage, `the key ${JSON.stringify(key)} ${problem}`, remedy);
    }
    toFullKey(bucket, key);
    pairs.set(key, utf8Encode(value));
  }
  return pairs;
}

function report(count: number, failures: readonly FailedPut[], flags: RequestFlags): void {
  const stored = count - failures.length;
  const codes = failures.map(({ error }) => exitCodeOf(error.code));
  // A definite failure of one key must not hide the unknown outcome of another.
  const isUnknown = codes.includes(EXIT.unknownOutcome);
  process.exitCode = isUnknown ? EXIT.unknownOutcome : Math.max(EXIT.ok, ...codes);
  if (flags.json) {
    const failed = failures.map(({ key, error }) => ({ key, error: errorDocument(error) }));
    return printJson({ stored, failed });
  }
  for (const { key, error } of failures) printError(`${JSON.stringify(key)}: ${error.message}`);
  print(`stored ${stored} of ${formatCount(count, "key")}`);
}
