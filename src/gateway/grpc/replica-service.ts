/**
 * The `gramme.v1.Replica` service: raw access to the local replica. It never contacts other nodes.
 * Records are imported and exported through the bulk data service that backups use.
 */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { DEFAULT_BUCKET, isReserved } from "../../core/model/buckets/catalogue.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import { PartitionBlocks, type StreamCall } from "../../client/scan/partition-blocks.ts";
import { binaryToBytes, bytesToBinary } from "../../core/base/utf8.ts";
import { formatActor } from "../../core/model/causality/actor.ts";
import { encodeRecord } from "../../core/model/causality/record-codec.ts";
import { bucketOf, keyspace, kindOf, type Key, userKeyOf } from "../../core/model/keys/key.ts";
import { decodeRow } from "../../core/storage/row.ts";
import { DAMAGED, type RowRead } from "../../core/storage/engine.ts";
import type { BulkResponse, BulkRequest } from "../../core/wire/bulk-codec.ts";
import type { ServedNode, GatewayBackend } from "../backend/gateway-backend.ts";
import {
  KeyKind,
  type Replica,
  type ReplicaGetResponseSchema,
  RowState,
} from "./generated/gramme/v1/replica_pb.ts";
import { isValidKey } from "../../core/model/keys/tuple.ts";
import type { AdminCaller } from "../backend/admin-operations.ts";
import { adminCallerOf } from "./call-auth.ts";
import type { Handlers } from "./unary-calls.ts";

type RowDetails = Omit<MessageInitShape<typeof ReplicaGetResponseSchema>, "$typeName" | "$unknown">;

export function replica(backend: GatewayBackend): Handlers<typeof Replica> {
  return {
    get: async ({ bucket, key: userKey }) => {
      const { host } = backend.node;
      const layout = host.layout();
      const key = toFullKey(bucket || DEFAULT_BUCKET, userKey);
      const partition = layout.partitioner.of(key);
      const details = toRowDetails(isReserved(key) ? undefined : host.row(key));
      const isDurable = await new Promise<boolean>((done) => host.awaitDirectCommits(done));
      if (!isDurable) throw rejection("busy");
      return { ...details, partition, replicas: [...layout.owners(partition)] };
    },
    put: async ({ row }, call) => {
      await mergeRow(adminCallerOf(backend, call), row);
      return {};
    },
    transfer: ({ partition }, call) => streamRows(adminCallerOf(backend, call), partition),
    getTree: ({ partition }) => treeHashes(backend.node, partition),
    getRepairStatus: ({ partition }) => {
      const report = backend.node.host.repair({ kind: "status", partition, from: 0 });
      const { pairs, verified, oldestMs, pending, keysMoved } = report;
      return {
        pairs,
        verified,
        ...(oldestMs === undefined ? {} : { oldestVerifiedMs: roundToBigInt(oldestMs) }),
        remaining: pending,
        keysMoved: roundToBigInt(keysMoved),
      };
    },
    getHints: () => {
      const { isCounted, targets } = backend.node.host.hints({ kind: "list" });
      const hintTargets = targets.map(({ target, keys, bytes, state, downMs }) => {
        const downtime = downMs === undefined ? {} : { downMs: roundToBigInt(downMs) };
        return {
          target,
          keys: roundToBigInt(keys),
          bytes: roundToBigInt(bytes),
          state,
          ...downtime,
        };
      });
      return { isCounted, targets: hintTargets };
    },
  };
}

export function roundToBigInt(count: number): bigint {
  return BigInt(Math.round(count));
}

function toRowDetails(row: RowRead): RowDetails {
  if (row === undefined) return { state: RowState.ABSENT };
  const record = row === DAMAGED ? undefined : decodeRow(row)?.record;
  if (record === undefined) return { state: RowState.DAMAGED };
  return {
    state: record.isTombstone ? RowState.DELETED : RowState.PRESENT,
    record: encodeRecord(record),
    dots: record.dots.map((dot) => {
      const { n, path, payload } = dot;
      return { actor: formatActor(dot), n: roundToBigInt(n), path: binaryToBytes(path), payload };
    }),
    context: record.context.map((entry) => {
      const { n, ahead } = entry;
      return { actor: formatActor(entry), n: roundToBigInt(n), ahead: ahead.map(roundToBigInt) };
    }),
  };
}

/** A key with its encoded record. */

interface RawRow {
  readonly bucket: string;
  readonly key: Uint8Array;
  readonly record: Uint8Array;
  readonly kind: KeyKind;
}

const KEY_KINDS = ["plain", "tuple", "chunk"] as const;
const KIND_CODES = { plain: KeyKind.UNSPECIFIED, tuple: KeyKind.TUPLE, chunk: KeyKind.CHUNK };

async function mergeRow(caller: AdminCaller, row: RawRow | undefined): Promise<void> {
  if (row === undefined) throw rejection("malformed");
  const key = keyOfRow(row);
  const records = [{ key, record: new Uint8Array(row.record) }];
  const response = await sendCopyRequest(caller, {
    kind: "merge-request",
    id: 0,
    epoch: caller.node.layout().epoch,
    records,
  });
  const [result] = response.kind === "merge-response" ? response.results : [];
  if (result !== "held") throw rejection(result ?? response.kind);
}

async function* streamRows(
  caller: AdminCaller,
  partition: number,
): AsyncGenerator<{ rows: RawRow[] }> {
  const { epoch } = caller.node.layout();
  const request = { kind: "rows-request", id: 0, epoch, partition } as const;
  const exchange: StreamCall = async (message) => {
    const response = await sendCopyRequest(caller, { ...request, message });
    if (response.kind !== "blocks-response") throw rejection(response.kind);
    return response.messages;
  };
  const blocks = new PartitionBlocks().read(exchange, { from: "", bytesMax: Infinity });
  let next = await blocks.next();
  for (; next.done !== true; next = await blocks.next()) {
    const rows = next.value.filter(({ key }) => !isReserved(key));
    yield { rows: rows.map(({ key, record }) => toRawRow(key, record)) };
  }
  if (next.value === undefined) throw rejection("damaged");
}

function treeHashes({ host }: ServedNode, partition: number): { root: bigint; branches: bigint[] } {
  const layout = host.layout();
  const isOwner = partition < layout.partitionCount && layout.isOwner(host.id, partition);
  const tree = isOwner ? host.rows?.tree(partition) : undefined;
  if (tree === undefined) throw rejection("not-owner");
  const hashes = tree.branchHashes();
  const branches = Array.from({ length: hashes.length / 2 }, (_, at) =>
    toUint64(hashes[2 * at]!, hashes[2 * at + 1]!),
  );
  return { root: toUint64(tree.root.hi, tree.root.lo), branches };
}

function toUint64(high: number, low: number): bigint {
  return (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0);
}

function toRawRow(key: Key, record: Uint8Array): RawRow {
  const kind = KIND_CODES[kindOf(key)];
  return { bucket: bucketOf(key), key: binaryToBytes(userKeyOf(key)), record, kind };
}

function keyOfRow(row: RawRow): Key {
  const bucket = row.bucket || DEFAULT_BUCKET;
  const kind = KEY_KINDS.find((each) => KIND_CODES[each] === row.kind);
  if (kind === "plain") return toFullKey(bucket, row.key);
  const key = kind === undefined ? "" : keyspace(bucket, kind) + bytesToBinary(row.key);
  if (isValidKey(key) && bucketOf(key) === bucket) return key;
  throw rejection("malformed");
}

async function sendCopyRequest(
  { node, client }: AdminCaller,
  request: BulkRequest,
): Promise<BulkResponse> {
  const response = await new Promise<BulkResponse>((resolve) =>
    node.handleBulkRequest(request, { client, respond: resolve }),
  );
  if (response.kind === "bulk-rejected") throw rejection(response.reason);
  return response;
}

/** The problem and the remedy for each reason that the bulk data service reports. */
const REJECTIONS: Readonly<Record<string, readonly [problem: string, remedy: string]>> = {
  "not-owner": [
    "it is not a replica of this key or partition, or the partition does not exist",
    "Look up the replicas in the layout, and send the request to one of them",
  ],
  "stale-epoch": ["the layout or the GC epoch changed during the request", "Retry the request"],
  refilling: ["it is still refilling this partition", "Read another replica, or retry later"],
  busy: ["it is busy", "Retry after a short delay"],
  damaged: [
    "its copy of a key or its list of keys is corrupt",
    "Read the key to repair it, or scan another replica",
  ],
  full: ["its disk is full", "Free up disk space on the node, then retry"],
  "epochs-exhausted": [
    "it is waiting for its disk to reserve more version numbers",
    "Retry after a short delay",
  ],
  linearizable: ["the bucket is linearizable, so only its log may write it", "Use Put instead"],
  malformed: ["the record cannot be decoded", "Send a record exactly as a node returned it"],
};

function rejection(reason: string): GrammeError {
  const retryable = !["malformed", "not-owner", "linearizable"].includes(reason);
  const code = retryable ? "UNAVAILABLE" : "INVALID_REQUEST";
  const [problem, remedy = "Retry after a short delay"] = REJECTIONS[reason] ?? [];
  const cause = problem === undefined ? reason : `${problem} (${reason})`;
  return new GrammeError(code, `the node rejected the request: ${cause}`, { retryable, remedy });
}
