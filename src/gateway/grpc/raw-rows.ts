/** Records into and out of one owner, by the way that backups take, and the sums over them. */
import { BUCKET_DEFAULT } from "../../client/api/buckets.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { keyIn } from "../../client/request/user-key.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { binaryToBytes } from "../../core/base/utf8.ts";
import { bucketOf, type Key, userKeyOf } from "../../core/model/ring/key.ts";
import type { CopyAnswer, CopyAsk } from "../../core/wire/copy-codec.ts";
import type { ServedNode } from "../backend/backstage.ts";

interface ToldRecord {
  readonly bucket: string;
  readonly key: Uint8Array;
  readonly record: Uint8Array;
}

const SLICE_BYTES = 256 * 1024;

export async function joinRow(node: ServedNode, row: ToldRecord | undefined): Promise<void> {
  if (row === undefined) throw refusal("malformed");
  const key = keyIn(row.bucket || BUCKET_DEFAULT, row.key);
  const records = [{ key, record: new Uint8Array(row.record) }];
  const told = await asked(node, { kind: "join-ask", id: 0, epoch: node.layout().epoch, records });
  const [result] = told.kind === "join-told" ? told.results : [];
  if (result !== "held") throw refusal(result ?? told.kind);
}

export async function* rowsOf(
  node: ServedNode,
  partition: number,
): AsyncGenerator<{ rows: ToldRecord[] }> {
  const { epoch } = node.layout();
  const ask = { kind: "rows-ask", id: 0, epoch, partition, bytesMax: SLICE_BYTES } as const;
  let position = EMPTY_BYTES;
  do {
    const told = await asked(node, { ...ask, position });
    if (told.kind !== "rows-told") throw refusal(told.kind);
    const damaged = told.damaged.map((key) => toldRecord(key, EMPTY_BYTES));
    yield { rows: [...told.records.map(({ key, record }) => toldRecord(key, record)), ...damaged] };
    position = told.next;
  } while (position.length > 0);
}

export function toldTree(
  { host }: ServedNode,
  partition: number,
): { root: bigint; branches: bigint[] } {
  const layout = host.layout();
  if (layout.ownersEach === 1) {
    throw new GrammeError("INVALID_REQUEST", "where keys have one owner no trees are kept");
  }
  const isOwner = partition < layout.partitionCount && layout.isOwner(host.id, partition);
  const tree = isOwner ? host.tree(partition) : undefined;
  if (tree === undefined) throw refusal(isOwner ? "the tree is not made yet" : "not-owner");
  const sums = tree.branchSums();
  const branches = Array.from({ length: sums.length / 2 }, (_, at) =>
    sumOf(sums[2 * at]!, sums[2 * at + 1]!),
  );
  return { root: sumOf(tree.root.hi, tree.root.lo), branches };
}

function sumOf(high: number, low: number): bigint {
  return (BigInt(high >>> 0) << 32n) | BigInt(low >>> 0);
}

function toldRecord(key: Key, record: Uint8Array): ToldRecord {
  return { bucket: bucketOf(key), key: binaryToBytes(userKeyOf(key)), record };
}

async function asked(node: ServedNode, ask: CopyAsk): Promise<CopyAnswer> {
  const told = await new Promise<CopyAnswer>((tell) => node.copy(ask, { tell }));
  if (told.kind === "copy-refused") throw refusal(told.reason);
  return told;
}

function refusal(reason: string): GrammeError {
  const retryable = reason !== "malformed" && reason !== "not-owner";
  const code = retryable ? "UNAVAILABLE" : "INVALID_REQUEST";
  return new GrammeError(code, `this node refuses: ${reason}`, { retryable });
}
