/**
 * S15: what a disk was said to hold, it holds, or it says that it does not.
 *
 *     written    a    b    c    d           completed: a, b
 *     restart    a    b                     or a b c, or all four: in their order
 *                a   DAMAGED                only where the disk was harmed
 *                a   nothing, or before b   never
 *
 * So after a restart every row is the last one that was completed, or one of those that were
 * written after it, and whatever a node reads in between is what was written last.
 *
 * One thing nobody can tell: that the end of a log was harmed, from a write that was under way when
 * the power failed. So a harmed disk may be without the end of its log after a stop that was not
 * clean. Of a row that cannot be read at that restart, it shows when the row can be read again.
 *
 * Where it holds: at restarts with what survived the stop. After the others, what is found is where
 * the account begins anew.
 */
import { bytesEqual } from "../../core/base/bytes.ts";
import type { Instant } from "../../core/base/instant.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { type RowRead, type RowWrite, DAMAGED } from "../../core/storage/engine.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { FaultKind } from "../cluster/faults.ts";
import type { RestartKind } from "../storage/model-identity.ts";
import { BaseChecker } from "./base-checker.ts";

/** Also of these a disk may lose what was durable. */
const CORRUPTING_FAULTS: ReadonlySet<FaultKind> = new Set<FaultKind>([
  "sector-rotted",
  "sector-broken",
  "sector-garbled",
  "file-truncated",
  "file-lost",
  "write-misdirected",
]);

interface Pending {
  readonly token: number;
  readonly writes: readonly RowWrite[];
}

interface Restart {
  readonly node: NodeId;
  readonly kind: RestartKind;
  readonly at: Instant;
}

interface NodeLedger {
  /** The last one that was called durable. */
  readonly completed: Map<Key, RowRead>;
  readonly visible: Map<Key, RowRead>;
  readonly written: Map<Key, RowRead[]>;
  /** What a damaged row may be when compaction finds it whole after all. */
  readonly candidates: Map<Key, readonly RowRead[]>;
  /** Damaged on an older disk that was put back: what they held nobody has written down. */
  readonly unknown: Set<Key>;
  pending: Pending[];
  isCorrupted: boolean;
}

export function storageDurability(run: RunView): Checker {
  return new StorageDurabilityChecker(run);
}

class StorageDurabilityChecker extends BaseChecker {
  readonly id = "S15";
  readonly rule = "after a restart, what was durable is there or damaged, never absent or other";
  readonly #ledgers: Map<NodeId, NodeLedger> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onPersist: (node, writes, token) => this.#onPersist(node, writes, token),
      onDurable: (node, token) => this.#onDurable(node, token),
      onRead: (node, key, row) => this.#onRead(node, key, row),
      onRestart: (node, kind, at) => this.#onRestart(node, kind, at),
      onFault: (kind, node) => {
        if (node !== undefined && CORRUPTING_FAULTS.has(kind)) {
          this.#ledgerOf(node).isCorrupted = true;
        }
      },
    });
  }

  #onPersist(node: NodeId, writes: readonly RowWrite[], token: number): void {
    const { pending, visible, written } = this.#ledgerOf(node);
    pending.push({ token, writes });
    for (const { key, row } of writes) {
      visible.set(key, row);
      if (!written.has(key)) written.set(key, []);
      written.get(key)!.push(row);
    }
  }

  #onDurable(node: NodeId, token: number): void {
    const ledger = this.#ledgerOf(node);
    const first = ledger.pending.shift();
    if (first?.token !== token) {
      this.violations.push(`${node} completed ${token}, and ${first?.token} was its turn`);
      return;
    }
    for (const { key, row } of first.writes) ledger.completed.set(key, row);
  }

  #onRead(node: NodeId, key: Key, row: RowRead): void {
    const { visible, candidates, unknown, completed, isCorrupted } = this.#ledgerOf(node);
    this.checked++;
    const last = visible.get(key);
    if (row === DAMAGED ? isCorrupted : isSame(row, last)) return;
    const possible = [completed.get(key), ...(candidates.get(key) ?? [])];
    if (last === DAMAGED && (unknown.has(key) || possible.some((each) => isSame(row, each)))) {
      visible.set(key, row);
      return;
    }
    this.violations.push(`${key}: ${node} reads ${describe(row)}, and wrote ${describe(last)}`);
  }

  #onRestart(node: NodeId, kind: RestartKind, at: Instant): void {
    const ledger = this.#ledgerOf(node);
    const isDataIntact = kind === "unclean" || kind === "clean";
    if (isDataIntact) this.#checkOrder(node, ledger, kind);
    const { completed, visible, written, pending } = ledger;
    const mayLackTail = ledger.isCorrupted && kind === "unclean";
    if (kind === "lost") written.clear();
    for (const key of visible.keys()) {
      const row = this.run.row(node, key);
      if (isDataIntact) this.#checkRow(key, row, ledger, { node, kind, at });
      const possible = mayLackTail ? (written.get(key) ?? []) : rowsOf(key, pending);
      ledger.candidates.set(key, row === DAMAGED ? [...possible] : []);
      visible.set(key, row);
      if (row === DAMAGED && !isDataIntact) ledger.unknown.add(key);
      else if (row !== DAMAGED) ledger.unknown.delete(key);
      if (row !== DAMAGED || !isDataIntact) completed.set(key, row);
    }
    ledger.pending = [];
  }

  #checkRow(key: Key, row: RowRead, ledger: NodeLedger, { node, kind, at }: Restart): void {
    const { completed, pending, isCorrupted } = ledger;
    this.checked++;
    const last = completed.get(key);
    if (row === DAMAGED) {
      const wasDamaged = last === DAMAGED || ledger.visible.get(key) === DAMAGED;
      if (isCorrupted || wasDamaged || this.run.storage === "model") return;
    } else if (isSame(row, last) || rowsOf(key, pending).some((each) => isSame(row, each))) {
      return;
    } else if (isCorrupted && kind === "unclean") {
      return;
    }
    this.violations.push(
      `${key}: ${node} restarted at ${at} with ${describe(row)}, and ${describe(last)} was durable`,
    );
  }

  /** Of what was not completed a front part is there; all of it after a stop in order. */
  #checkOrder(
    node: NodeId,
    { pending, completed, isCorrupted }: NodeLedger,
    kind: RestartKind,
  ): void {
    if (isCorrupted) return;
    const last = new Map<Key, number>();
    let from = kind === "clean" ? pending.length - 1 : -1;
    let to = pending.length - 1;
    for (const [index, { writes }] of pending.entries()) {
      for (const { key } of writes) last.set(key, index);
    }
    for (const key of last.keys()) {
      const found = this.run.row(node, key);
      if (found === DAMAGED) continue;
      const positions = pending.flatMap(({ writes }, index) =>
        writes.some((write) => write.key === key) ? [index] : [],
      );
      const rowAt = (index: number): RowRead =>
        pending[index]!.writes.findLast((write) => write.key === key)!.row;
      const at = positions.findLast((index) => isSame(found, rowAt(index)));
      const isBefore = at === undefined && isSame(found, completed.get(key));
      if (at === undefined && !isBefore) continue;
      // Equal rows: the first that can be meant asks for least, the last one allows most.
      const first = isSame(found, completed.get(key))
        ? -1
        : positions.find((index) => isSame(found, rowAt(index)))!;
      from = Math.max(from, first);
      const next = positions.find((index) => index > (at ?? -1));
      if (next !== undefined) to = Math.min(to, next - 1);
    }
    if (from <= to) return;
    this.violations.push(
      `${node}: write ${from + 1} of ${pending.length} is there and write ${to + 2} is not`,
    );
  }

  #ledgerOf(node: NodeId): NodeLedger {
    let ledger = this.#ledgers.get(node);
    if (ledger === undefined) {
      ledger = {
        completed: new Map(),
        visible: new Map(),
        written: new Map(),
        candidates: new Map(),
        unknown: new Set(),
        pending: [],
        isCorrupted: false,
      };
      this.#ledgers.set(node, ledger);
    }
    return ledger;
  }
}

function rowsOf(key: Key, pending: readonly Pending[]): readonly RowRead[] {
  return pending.flatMap(({ writes }) =>
    writes.filter((write) => write.key === key).map(({ row }) => row),
  );
}

function isSame(left: RowRead, right: RowRead): boolean {
  if (left === right) return true;
  if (left === undefined || right === undefined) return false;
  return left !== DAMAGED && right !== DAMAGED && bytesEqual(left, right);
}

function describe(row: RowRead): string {
  if (row === undefined) return "nothing";
  return row === DAMAGED ? "a damaged row" : `${row.length} other bytes`;
}
