/**
 * `gramme locate KEY`: shows the partition and replicas of a key, and the versions in each copy.
 */
import type { Command } from "commander";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import { readReplica } from "../../client/scan/read-replica.ts";
import { compareCopies, type ReplicaCopy } from "../../client/scan/compare-copies.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import { EMPTY_RECORD, type CausalRecord } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { locateKey } from "../../core/node/reports/locate-key.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import { callOf } from "../../core/commands/command.ts";
import { SUMMARY } from "../../core/commands/keys.ts";
import { sendRequest, withCluster } from "../shared/cluster.ts";
import { adminFlags, addExamples, type AdminFlags } from "../shared/flags.ts";
import { colorize, print, printJson, formatTable } from "../shared/output.ts";
import { type CopyVersions, formatVersions, versionsOf } from "./copy-versions.ts";
import { receiptDocument } from "./outcome-document.ts";
import { bucketFlag, keyArgument, parseKey } from "./request-flags.ts";

interface LocateFlags extends AdminFlags {
  readonly bucket: string;
  readonly tuple?: true;
}

const RESPONSE_TIMEOUT_MS = 2_000;

export function defineLocate(command: Command): void {
  bucketFlag(adminFlags(keyArgument(command), RESPONSE_TIMEOUT_MS));
  addExamples(command, [
    ["gramme locate user:1", ""],
    ["gramme locate -b carts user:7 --json", ""],
  ]);
  command.action(async (userKey: string, flags: LocateFlags) => {
    const key = toFullKey(flags.bucket, parseKey(userKey, flags));
    await withCluster(flags, async (client) => {
      const [hints, nodes] = await Promise.all([
        fetchHints(client, key, flags.timeout),
        fetchActors(client, flags.timeout),
      ]);
      const hinted = [...hints.values()].reduce((one, other) => one.join(other), EMPTY_RECORD);
      const copies = await compareCopies(client, key, flags.timeout, hinted);
      const replicas = copies.map(({ record, ...copy }) => ({
        ...copy,
        ...versionsOf(record, nodes),
      }));
      const hintHolders = [...hints].map(([node, record]) => ({
        node,
        ...versionsOf(record, nodes),
      }));
      const layout = client.layout();
      const { slot, partition } = locateKey(layout, key);
      const name = flags.tuple ? `${flags.bucket}/${userKey}` : key;
      const location = { key: name, slot, partition, epoch: layout.epochOf(partition) };
      // Unlike a get, this reads a key of any type.
      const body = callOf(SUMMARY, undefined);
      const request = clientRequest({ operation: "query", key, body });
      const reading = sendRequest(client, request).then(({ receipt }) => {
        return receiptDocument(receipt, request, layout);
      });
      // The copies explain a failed read, so they are printed before its error.
      const read = await reading.catch(() => null);
      if (flags.json) {
        printJson({ ...location, replicas, hintHolders, read });
      } else {
        print(
          `${name}: slot ${location.slot}, partition ${partition}, ` +
            `placement unchanged since layout epoch ${location.epoch}`,
        );
        printCopies(replicas, hintHolders);
      }
      const { coordinator, needed, answered } = await reading;
      if (flags.json) return;
      print(
        `a test read coordinated by ${coordinator} reached its quorum of ${needed} ` +
          `(${answered.join(", ")})`,
      );
    });
  });
}

function printCopies(
  replicas: readonly (ReplicaCopy & CopyVersions)[],
  hintHolders: readonly ({ readonly node: string } & CopyVersions)[],
): void {
  const all = [...replicas, ...hintHolders].flatMap(({ versionVector }) => versionVector ?? []);
  const cellsOf = ({ versions, versionVector }: CopyVersions): string[] =>
    [versions, versionVector].map((each) => formatVersions(each, all));
  const rows = replicas.map((copy, at) => {
    const role = copy.isPending ? "pending replica" : at === 0 ? "coordinator" : "replica";
    const text = describeCopy(copy);
    return [copy.node, role, ...cellsOf(copy), copy.isCurrent ? text : colorize("yellow", text)];
  });
  for (const hint of hintHolders) {
    rows.push([
      hint.node,
      "hint holder",
      ...cellsOf(hint),
      "stores a hint for an unavailable replica",
    ]);
  }
  print(formatTable({ head: ["NODE", "ROLE", "VERSIONS", "VERSION VECTOR", "STATE"], rows }));
}

function describeCopy({ state, isCurrent, problem }: ReplicaCopy): string {
  if (state === "unavailable") return `no response: ${problem}`;
  if (state === "damaged") return "damaged; a read repairs it if another copy is readable";
  if (isCurrent) return state === "live" ? "up to date" : `${state}, like the other copies`;
  const lack = state === "absent" ? "absent" : "stale";
  return `${lack}; read repair, hinted handoff or anti-entropy will update it`;
}

/** Returns the node of each actor ID. A node that does not respond is left out. */
async function fetchActors(client: RemoteClient, timeoutMs: number): Promise<Map<string, string>> {
  const replies = await queryAllNodes(client.layout().nodes, (id) => client.status(id, timeoutMs));
  return new Map(replies.flatMap(({ node, report }) => (report ? [[report.actor, node.id]] : [])));
}

/** Returns the members that store a hint of the key. It fetches only the metadata of each. */
async function fetchHints(
  client: RemoteClient,
  key: Key,
  timeoutMs: number,
): Promise<ReadonlyMap<NodeId, CausalRecord>> {
  const { nodes, partitioner } = client.layout();
  const query = {
    partitions: [partitioner.of(key)],
    isHinted: true,
    withTuples: false,
    withValues: false,
    prefix: key,
  };
  const found = await Promise.all(
    nodes.map(async ({ id }) => {
      const hints: [NodeId, CausalRecord][] = [];
      await readReplica(client, id, {
        timeoutMs,
        nextRequest: (epoch, position) => {
          return { kind: "keys-request", epoch, position, limit: 1, ...query };
        },
        // A key sorts before the others that start with it.
        stopsAfter: () => true,
        onSlice: ({ records }) => {
          const bytes = records.find((each) => each.key === key)?.record;
          const record = bytes && decodeRecord(bytes);
          if (record !== undefined) hints.push([id, record]);
        },
      });
      return hints;
    }),
  );
  return new Map(found.flat());
}
