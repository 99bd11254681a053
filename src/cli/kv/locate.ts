/**
 * `gramme locate KEY`: shows the partition and replicas of a key, and compares their copies.
 */
import type { Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { defaultMode } from "../../client/request/declared-settings.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import { readReplica } from "../../client/scan/read-replica.ts";
import { RetryingCalls } from "../../client/scan/retrying-calls.ts";
import { descends } from "../../core/model/causality/context.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import { EMPTY_RECORD, KEY_TTL, type CausalRecord } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { locateKey } from "../../core/node/locate-key.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { sendRequest, withCluster } from "../shared/cluster.ts";
import { adminFlags, addExamples, type AdminFlags } from "../shared/flags.ts";
import { colorize, print, printJson, formatTable } from "../shared/output.ts";
import { receiptDocument } from "./outcome-document.ts";
import { bucketFlag, keyArgument, parseKey } from "./request-flags.ts";

interface LocateFlags extends AdminFlags {
  readonly bucket: string;
  readonly tuple?: true;
}

const RESPONSE_TIMEOUT_MS = 2_000;

/** The text shown in the table for each state. */
const STATE_DESCRIPTIONS: { readonly [State in KeyReplicaState["state"]]: string } = {
  current: "up to date",
  behind: "stale; read repair, hinted handoff or anti-entropy will update it",
  absent: "missing",
  damaged: "corrupt; a quorum read will repair it",
  unresponsive: "no response",
};

export function defineLocate(command: Command): void {
  bucketFlag(adminFlags(keyArgument(command), RESPONSE_TIMEOUT_MS));
  addExamples(command, [
    ["gramme locate user:1", ""],
    ["gramme locate -b carts user:7 --json", ""],
  ]);
  command.action(async (userKey: string, flags: LocateFlags) => {
    const key = toFullKey(flags.bucket, parseKey(userKey, flags));
    await withCluster(flags, async (client) => {
      const replicas = await fetchKeyReplicas(client, key, flags.timeout);
      const mode = defaultMode(client, flags.bucket);
      // A query reads a key of any type.
      const request = clientRequest({ operation: "query", key, mode, value: new Uint8Array(2) });
      const { receipt } = await sendRequest(client, request);
      const layout = client.layout();
      const { slot, partition } = locateKey(layout, key);
      const read = receiptDocument(receipt, request, layout);
      const name = flags.tuple ? `${flags.bucket}/${userKey}` : key;
      const location = { key: name, slot, partition, epoch: layout.epochOf(partition) };
      if (flags.json) return printJson({ ...location, replicas, read });
      print(
        `${name}: slot ${location.slot}, partition ${partition}, ` +
          `placement unchanged since layout epoch ${location.epoch}`,
      );
      printReplicas(replicas);
      print(
        `a test read coordinated by ${read.coordinator} reached its quorum of ${read.needed} ` +
          `(${read.answered.join(", ")})`,
      );
    });
  });
}

function printReplicas(replicas: readonly KeyReplicaState[]): void {
  const rows = replicas.map(({ node, role, state, versions, problem }) => {
    const description =
      role === "hint holder"
        ? "stores a hint for an unavailable replica"
        : STATE_DESCRIPTIONS[state];
    const text = problem === "" ? description : `${description}: ${problem}`;
    const count = state === "unresponsive" ? "-" : String(versions);
    return [node, role, count, state === "current" ? text : colorize("yellow", text)];
  });
  print(formatTable({ head: ["NODE", "ROLE", "VERSIONS", "STATE"], rows, right: ["VERSIONS"] }));
}

/**
 * One node's copy of a key, as a replica or as a hint, compared with the merge of all copies.
 *
 *     n0   2 versions     up to date
 *     n1   1 version      is missing a write
 *     n2   no response
 *     n3   stores a hint
 */

interface KeyReplicaState {
  readonly node: NodeId;
  readonly role: "coordinator" | "replica" | "pending replica" | "hint holder";
  readonly state: "current" | "behind" | "absent" | "damaged" | "unresponsive";
  /** The number of live values, fields and members in the copy. */
  readonly versions: number;
  /** The reason why the node could not be read. Empty if it responded. */
  readonly problem: string;
}

interface ReplicaRead {
  /** Undefined if the row is corrupt. */
  readonly record: CausalRecord | undefined;
  readonly problem: string;
}

const ATTEMPTS_MAX = 1;

async function fetchKeyReplicas(
  client: RemoteClient,
  key: Key,
  timeoutMs: number,
): Promise<readonly KeyReplicaState[]> {
  const layout = client.layout();
  const calls = new RetryingCalls(client, { timeoutMs, triesMax: ATTEMPTS_MAX });
  const { owners, all } = layout.holders(layout.partitioner.of(key));
  const replicas = await Promise.all(all.map((node) => fetchRecord(calls, node, key, false)));
  const members = layout.nodes.map(({ id }) => id);
  const hints = await Promise.all(members.map((node) => fetchRecord(calls, node, key, true)));
  const merged = [...replicas, ...hints].reduce(
    (joined, { record }) => joined.join(record ?? EMPTY_RECORD),
    EMPTY_RECORD,
  );
  return [
    ...all.map((node, index): KeyReplicaState => {
      const position = owners.indexOf(node);
      const role = position === 0 ? "coordinator" : position > 0 ? "replica" : "pending replica";
      return { node, role, ...compareReplica(replicas[index]!, merged) };
    }),
    ...members.flatMap((node, index): readonly KeyReplicaState[] => {
      const { record } = hints[index]!;
      const hasHint = record !== undefined && record !== EMPTY_RECORD;
      return hasHint
        ? [{ node, role: "hint holder", ...compareReplica(hints[index]!, merged) }]
        : [];
    }),
  ];
}

function compareReplica(
  { record, problem }: ReplicaRead,
  merged: CausalRecord,
): Pick<KeyReplicaState, "state" | "versions" | "problem"> {
  if (problem !== "") return { state: "unresponsive", versions: 0, problem };
  if (record === undefined) return { state: "damaged", versions: 0, problem };
  const versions = record.dots.filter(({ kind }) => kind !== KEY_TTL).length;
  if (record === EMPTY_RECORD && merged !== EMPTY_RECORD) {
    return { state: "absent", versions, problem };
  }
  const isCurrent = descends(record.context, merged.context) && record.join(merged) === record;
  return { state: isCurrent ? "current" : "behind", versions, problem };
}

/** Fetches only record metadata, so the request is cheap even for large values. */
async function fetchRecord(
  calls: RetryingCalls,
  node: NodeId,
  key: Key,
  isHint: boolean,
): Promise<ReplicaRead> {
  const partition = calls.backend.layout().partitioner.of(key);
  let record: CausalRecord | undefined = EMPTY_RECORD;
  const failure = await readReplica(calls, node, {
    nextRequest: (epoch, position) => {
      return {
        kind: "keys-request",
        epoch,
        partition,
        isHinted: isHint,
        isFirstOnly: false,
        position,
        prefix: key,
        tuplesFrom: "",
      };
    },
    onSlice: ({ records, damaged }) => {
      const found = records.find((each) => each.key === key);
      if (found !== undefined) record = decodeRecord(found.record);
      else if (damaged.includes(key)) record = undefined;
    },
  });
  return { record, problem: failure?.problem ?? "" };
}
