/** `gramme get --replica`: prints one replica's copy of a key, without a quorum or a repair. */
import type { Command } from "commander";
import { nodeName, nodeOf } from "../../core/model/node-id.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import { readCopy } from "../../client/scan/read-replica.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../../core/model/causality/record.ts";
import { siblingsOf } from "../../core/model/causality/register.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { printJson, printStderr } from "../shared/output.ts";
import { encodeValues } from "./outcome-document.ts";
import { parseKey, type RequestFlags } from "./request-flags.ts";

interface ReplicaFlags extends RequestFlags {
  readonly replica: string;
  readonly raw?: true;
  readonly siblings?: true;
}

const TIMEOUT_MS = 5_000;

export async function getFromReplica(
  command: Command,
  key: string,
  flags: ReplicaFlags,
): Promise<void> {
  const { replica, raw } = flags;
  rejectFlags(
    command,
    ["--consistency", "--r", "--pr", "--session"],
    "has no effect with --replica",
  );
  const fullKey = toFullKey(flags.bucket, parseKey(key, flags));
  const { rules, record } = await withCluster(flags, async (client) => {
    const { catalogue } = client.layout();
    return {
      rules: catalogue.rules(flags.bucket),
      record: await fetchCopy(client, fullKey, flags),
    };
  });
  const siblings = siblingsOf(record, Date.now()).map(({ value }) => value);
  const showsAll = flags.json || flags.siblings || rules.keepsSiblings;
  const shown = showsAll && !rules.isLinearizable && !raw ? siblings : siblings.slice(0, 1);
  const found = shown.length > 0;
  const isTombstone = record !== EMPTY_RECORD && record.isTombstone;
  if (!found) process.exitCode = EXIT.notFound;
  if (flags.json) {
    const { encoding, values } = encodeValues(shown);
    const value = values[0] ?? null;
    return printJson({
      key,
      replica,
      found,
      isTombstone,
      value,
      values,
      siblings: values.length,
      encoding,
    });
  }
  if (!found) printStderr(`not found on ${replica}${isTombstone ? ", which has a tombstone" : ""}`);
  for (const value of shown) {
    process.stdout.write(value);
    if (!raw) process.stdout.write("\n");
  }
  if (shown.length > 1) printStderr(`${shown.length} siblings on ${replica}, newest first`);
}

async function fetchCopy(
  client: RemoteClient,
  key: Key,
  flags: ReplicaFlags,
): Promise<CausalRecord> {
  const { replica, timeout: timeoutMs = TIMEOUT_MS } = flags;
  const layout = client.layout();
  const { owners } = layout.holders(layout.partitioner.of(key));
  const node = owners.find((id) => nodeOf(id) === layout.nodeNamed(replica)?.id);
  if (node === undefined) {
    const problem = `--replica: ${replica} is not a replica of this key`;
    throw new CommandError(EXIT.usage, problem, `choose one of ${owners.map(nodeName).join(", ")}`);
  }
  const copy = await readCopy(client, node, key, timeoutMs);
  if (copy.kind === "unavailable") {
    const problem = `cannot read from ${replica}: ${copy.problem}`;
    throw new CommandError(EXIT.unavailable, problem, "check the node with gramme status");
  }
  if (copy.kind === "absent") return EMPTY_RECORD;
  const record = copy.kind === "stored" ? decodeRecord(copy.bytes) : undefined;
  if (record !== undefined) return record;
  const problem = `the copy on ${replica} is damaged`;
  const isDynamo = !layout.catalogue.rulesOf(key).isLinearizable;
  const remedy = `repair it with gramme ${isDynamo ? "get --consistency all" : "repair"}`;
  throw new CommandError(EXIT.damaged, problem, remedy);
}
