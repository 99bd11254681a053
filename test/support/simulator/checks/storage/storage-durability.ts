/**
 * Checker `storage-durability`: storage either returns a durable row or reports it as damaged.
 *
 *     written    a    b    c    d           completed: a, b
 *     restart    a    b                     or a b c, or all four: always a prefix
 *                a   DAMAGED                only if the disk was corrupted
 *                a   absent, or before b    never
 *
 * After a restart, every row must be the last completed write or a later one. Between restarts, a
 * read must return the last write.
 *
 * Corruption at the end of a log is indistinguishable from a write that was torn by a power loss. A
 * corrupted disk may therefore lack the tail of its log after an unclean stop. If a row is
 * unreadable at that restart, the loss only shows once the row is readable again.
 *
 * Applies to restarts that keep the disk. After any other restart, the rows found become the new
 * baseline.
 *
 * A write is completed once storage has reported it as durable.
 */
import { bytesEqual } from "#src/core/base/bytes.ts";
import type { Instant } from "#src/core/base/instant.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { type RowRead, type RowWrite, DAMAGED } from "#src/core/storage/engine.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { FaultKind } from "#src/sim/cluster/faults.ts";
import type { RestartKind } from "#src/sim/storage/model-identity.ts";
import { BaseChecker } from "../base-checker.ts";

/** Faults that may destroy durable data. */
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
  /** The last row of each key that was reported as durable. */
  readonly completed: Map<Key, RowRead>;
  readonly visible: Map<Key, RowRead>;
  readonly written: Map<Key, RowRead[]>;
  /** The rows that a damaged row may turn out to be if compaction finds it intact. */
  readonly candidates: Map<Key, readonly RowRead[]>;
  /** Rows that were damaged on a restored disk, so their contents are unknown. */
  readonly unknown: Set<Key>;
  pending: Pending[];
  isCorrupted: boolean;
}

export function storageDurability(run: RunView): Checker {
  return new StorageDurabilityChecker(run);
}

class StorageDurabilityChecker extends BaseChecker {
  readonly id = "storage-durability";
  readonly rule =
    "after a restart, a durable row is intact or reported as damaged, never absent or different";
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
      this.violations.push(`${node} completed write ${token}, but write ${first?.token} was next`);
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
    this.violations.push(`${key}: ${node} read ${describe(row)}, but last wrote ${describe(last)}`);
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
      `${key}: ${node} restarted at ${at} with ${describe(row)}, but ${describe(last)} ` +
        "was durable",
    );
  }

  /** Checks that a prefix of the uncompleted writes survived, or all of them after a clean stop. */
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
      // If several writes have equal rows, use the first for the lower bound and the last for the
      // upper.
      const first = isSame(found, completed.get(key))
        ? -1
        : positions.find((index) => isSame(found, rowAt(index)))!;
      from = Math.max(from, first);
      const next = positions.find((index) => index > (at ?? -1));
      if (next !== undefined) to = Math.min(to, next - 1);
    }
    if (from <= to) return;
    this.violations.push(
      `${node}: write ${from + 1} of ${pending.length} survived, but write ${to + 2} did not`,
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
  return row === DAMAGED ? "a damaged row" : `a row of ${row.length} bytes`;
}
