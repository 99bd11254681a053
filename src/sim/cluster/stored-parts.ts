/** Reads what some replicas store for a key, across all of its rows and without any request. */
import {
  CausalRecord,
  compareDots,
  compareResets,
  EMPTY_RECORD,
} from "../../core/model/causality/record.ts";
import { siblingsOf } from "../../core/model/causality/register.ts";
import { isPartPath } from "../../core/model/crdt/data-type.ts";
import { type Key, headerKeyOf } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { decodeRow } from "../../core/storage/row.ts";
import type { RunView } from "./checker.ts";

/** Returns the values at each path, newest first. It ignores expiry. */
export function storedParts(
  run: Pick<RunView, "contents">,
  key: Key,
  nodes: readonly NodeId[],
): ReadonlyMap<string, readonly Uint8Array[]> {
  const rows = new Map<Key, CausalRecord>();
  for (const { key: rowKey, row } of nodes.flatMap((node) => run.contents(node))) {
    if (headerKeyOf(rowKey) !== key) continue;
    rows.set(rowKey, (rows.get(rowKey) ?? EMPTY_RECORD).join(decodeRow(row)!.record));
  }
  const dots = [...rows.values()].flatMap((record) => record.dots).sort(compareDots);
  const resets = [...rows.values()].flatMap((record) => record.resets).sort(compareResets);
  const parts = new Map<string, readonly Uint8Array[]>();
  for (const path of new Set(dots.map((dot) => dot.path).filter(isPartPath))) {
    const part = new CausalRecord(
      [],
      dots.filter((dot) => dot.path === path),
      resets,
    );
    const values = siblingsOf(part, 0, path).map(({ value }) => value);
    if (values.length > 0) parts.set(path, values);
  }
  return parts;
}
