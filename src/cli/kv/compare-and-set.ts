/**
 * `gramme compare-and-set`: reads a linearizable key, checks its value, and writes only if the
 * version is unchanged. Of several clients that expect the same value, only one succeeds.
 */
import type { Command } from "commander";
import type { SuccessOutcome } from "../../client/request/call.ts";
import { bytesEqual } from "../../core/base/bytes.ts";
import { utf8Encode } from "../../core/base/utf8.ts";
import { needsLinearizable } from "../../core/model/buckets/catalogue.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { singleOutcomeOf, versionIn } from "../../client/request/key-version.ts";
import { fencingTokenOf } from "../../client/request/receipt.ts";
import { sendRequest, withCluster } from "../shared/cluster.ts";
import { type ClusterFlags, clusterFlags, addExamples } from "../shared/flags.ts";
import { readInput } from "../shared/input.ts";
import { print, printJson } from "../shared/output.ts";
import { bucketFlag, buildRequest, ttlFlag } from "./request-flags.ts";

interface CompareFlags extends ClusterFlags {
  readonly bucket: string;
  readonly expect?: string;
  readonly ttl?: number;
}

export function defineCompareAndSet(command: Command): void {
  command.argument("<key>").argument("<value>", "the new value, or - to read it from stdin");
  ttlFlag(bucketFlag(clusterFlags(command)));
  command.option("--expect <value>", "required current value (default: the key has no value)");
  addExamples(command, [
    ["gramme compare-and-set -b locks job alice", "acquire a lock"],
    ["gramme compare-and-set -b locks job bob --expect alice", "exit with 7 unless alice holds it"],
    ["gramme compare-and-set -b locks job alice --ttl 30s --json", "acquire a lease"],
    ["gramme get -b locks job", "read the current holder"],
  ]);
  command.action(async (key: string, text: string, flags: CompareFlags) => {
    const value = text === "-" ? await readInput() : utf8Encode(text);
    const outcome = await withCluster(flags, async (client) => {
      // The put would be refused too, but a different value must not be reported first.
      if (!client.layout().catalogue.rules(flags.bucket).isLinearizable) {
        throw new GrammeError("KIND_MISMATCH", needsLinearizable(flags.bucket, "compare-and-set"));
      }
      const read = await sendRequest(client, buildRequest("get", { ...flags, ttl: 0 }, { key }));
      assertExpectedValue(read, flags.expect);
      const ifVersion = versionIn(read)!;
      return sendRequest(client, buildRequest("put", { ...flags, ifVersion }, { key, value }));
    });
    const stored = singleOutcomeOf("put", outcome);
    const fencingToken = fencingTokenOf(stored);
    if (flags.json) printJson({ key, stored: true, version: versionIn(stored), fencingToken });
    else print("stored");
  });
}

function assertExpectedValue(read: SuccessOutcome, expected: string | undefined): void {
  const found = read.kind === "found" ? read.siblings[0]!.value : undefined;
  if (found === undefined && expected === undefined) return;
  if (found !== undefined && expected !== undefined && bytesEqual(found, utf8Encode(expected))) {
    return;
  }
  if (found === undefined) {
    const remedy = "Omit --expect to create the key";
    const problem = "the key has no value, but --expect requires one";
    throw new GrammeError("CONFLICT", problem, { remedy });
  }
  const problem =
    expected === undefined
      ? "the key already has a value"
      : "the key has a different value than --expect";
  const remedy = "Read the value with gramme get, and pass it as --expect to replace it";
  throw new GrammeError("CONFLICT", problem, { remedy });
}
