/** The raw view of one replica: nothing here asks another node. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import { BUCKET_DEFAULT } from "../../client/api/buckets.ts";
import { keyIn } from "../../client/request/user-key.ts";
import { binaryToBytes } from "../../core/base/utf8.ts";
import { describeActor } from "../../core/model/causality/actor.ts";
import { encodeRecord } from "../../core/model/causality/record-codec.ts";
import { decodeRow } from "../../core/replication/replica/row.ts";
import { DAMAGED, type RowRead } from "../../core/storage/engine.ts";
import type { Backstage } from "../backend/backstage.ts";
import {
  type Replica,
  type ReplicaGetResponseSchema,
  RowState,
} from "./generated/gramme/v1/replica_pb.ts";
import { joinRow, rowsOf, toldTree } from "./raw-rows.ts";

type ToldRow = Omit<MessageInitShape<typeof ReplicaGetResponseSchema>, "$typeName" | "$unknown">;

export function replica(backstage: Backstage): ServiceImpl<typeof Replica> {
  return {
    get: ({ bucket, key: userKey }) => {
      const { host } = backstage.node;
      const layout = host.layout();
      const key = keyIn(bucket || BUCKET_DEFAULT, userKey);
      const partition = layout.partitioner.of(key);
      return { ...toldRow(host.row(key)), partition, owners: [...layout.owners(partition)] };
    },
    put: async ({ row }) => {
      await joinRow(backstage.node, row);
      return {};
    },
    transfer: ({ partition }) => rowsOf(backstage.node, partition),
    getTree: ({ partition }) => toldTree(backstage.node, partition),
    getRepair: ({ partition }) => {
      const report = backstage.node.host.repair({ kind: "look", partition, from: 0 });
      const { pairs, proven, oldestMs, left, keysMoved } = report;
      return {
        pairs,
        proven,
        ...(oldestMs === undefined ? {} : { oldestProofMs: whole(oldestMs) }),
        left: Object.fromEntries(left),
        keysMoved: whole(keysMoved),
      };
    },
    getHints: () => {
      const { isCounted, targets } = backstage.node.host.hints({ kind: "list" });
      const told = targets.map(({ target, keys, bytes, state, awayMs }) => {
        const away = awayMs === undefined ? {} : { awayMs: whole(awayMs) };
        return { target, keys: whole(keys), bytes: whole(bytes), state, ...away };
      });
      return { isCounted, targets: told };
    },
  };
}

export function whole(count: number): bigint {
  return BigInt(Math.round(count));
}

function toldRow(row: RowRead): ToldRow {
  if (row === undefined) return { state: RowState.ABSENT };
  const record = row === DAMAGED ? undefined : decodeRow(row)?.record;
  if (record === undefined) return { state: RowState.DAMAGED };
  return {
    state: record.isTombstone ? RowState.DELETED : RowState.PRESENT,
    record: encodeRecord(record),
    dots: record.dots.map((dot) => {
      const { n, path, payload } = dot;
      return { actor: describeActor(dot), n: whole(n), path: binaryToBytes(path), payload };
    }),
    seen: record.context.map((entry) => {
      const { n, ahead } = entry;
      return { actor: describeActor(entry), n: whole(n), ahead: ahead.map(whole) };
    }),
  };
}
