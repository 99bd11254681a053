/**
 * What each node has of one key, compared with the others: its copy as an owner, and what it keeps
 * of it for owners that could not be reached.
 *
 *     n0   2 versions     all there is
 *     n1   1 version      misses a write
 *     n2   no answer
 *     n3   keeps a write for others
 */
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { descends } from "../../core/model/causality/context.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import { EMPTY_RECORD, LIFE, type Record } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { readOwner } from "../../client/scan/owner-rows.ts";
import { PatientCalls } from "../../client/scan/patient-calls.ts";

export interface KeyCopy {
  readonly node: NodeId;
  readonly role: "home" | "owner" | "next owner" | "keeper";
  readonly state: "whole" | "behind" | "absent" | "damaged" | "silent";
  /** Values, fields and members that are alive in it. */
  readonly versions: number;
  /** Why nothing is known of it; else empty. */
  readonly problem: string;
}

interface Found {
  /** Undefined when it cannot be read. */
  readonly record: Record | undefined;
  readonly problem: string;
}

const TRIES_MAX = 1;

export async function keyCopies(
  client: RemoteClient,
  key: Key,
  timeoutMs: number,
): Promise<readonly KeyCopy[]> {
  const layout = client.layout();
  const calls = new PatientCalls(client, { timeoutMs, triesMax: TRIES_MAX });
  const { owners, all } = layout.holders(layout.partitioner.of(key));
  const copies = await Promise.all(all.map((node) => find(calls, node, key, false)));
  const members = layout.nodes.map(({ id }) => id);
  const kept = await Promise.all(members.map((node) => find(calls, node, key, true)));
  const whole = [...copies, ...kept].reduce(
    (joined, { record }) => joined.join(record ?? EMPTY_RECORD),
    EMPTY_RECORD,
  );
  return [
    ...all.map((node, index): KeyCopy => {
      const place = owners.indexOf(node);
      const role = place === 0 ? "home" : place > 0 ? "owner" : "next owner";
      return { node, role, ...told(copies[index]!, whole) };
    }),
    ...members.flatMap((node, index): readonly KeyCopy[] => {
      const { record } = kept[index]!;
      const isKeeper = record !== undefined && record !== EMPTY_RECORD;
      return isKeeper ? [{ node, role: "keeper", ...told(kept[index]!, whole) }] : [];
    }),
  ];
}

function told(
  { record, problem }: Found,
  whole: Record,
): Pick<KeyCopy, "state" | "versions" | "problem"> {
  if (problem !== "") return { state: "silent", versions: 0, problem };
  if (record === undefined) return { state: "damaged", versions: 0, problem };
  const versions = record.dots.filter(({ kind }) => kind !== LIFE).length;
  if (record === EMPTY_RECORD && whole !== EMPTY_RECORD) {
    return { state: "absent", versions, problem };
  }
  const isWhole = descends(record.context, whole.context) && record.join(whole) === record;
  return { state: isWhole ? "whole" : "behind", versions, problem };
}

/** Outlines alone travel: however large the values are, this takes little. */
async function find(calls: PatientCalls, node: NodeId, key: Key, isKept: boolean): Promise<Found> {
  const partition = calls.door.layout().partitioner.of(key);
  let record: Record | undefined = EMPTY_RECORD;
  const unread = await readOwner(calls, node, {
    ask: (epoch, position) => {
      return { kind: "keys-ask", epoch, partition, isKept, position, under: key };
    },
    take: ({ records, damaged }) => {
      const found = records.find((each) => each.key === key);
      if (found !== undefined) record = decodeRecord(found.record);
      else if (damaged.includes(key)) record = undefined;
    },
  });
  return { record, problem: unread?.problem ?? "" };
}
