/**
 * What a question about rows is told of each of them.
 *
 *     rows-ask            the record                                a backup
 *     keys-ask            its outline, where the key begins so      a scan
 *     keys-ask, kept      the same of what is kept for others
 */
import { outlineAt } from "../../core/model/causality/record-outline.ts";
import { decodeHintRow } from "../../core/replication/handoff/hint-row.ts";
import { HINT_PARTITIONS } from "../../core/replication/handoff/hints.ts";
import { recordBytesOf } from "../../core/replication/replica/row.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { KeysAsk, RowsAsk } from "../../core/wire/copy-codec.ts";

export interface RowTelling {
  /** The partition of the engine where these rows lie. */
  readonly place: number;
  /** Of rows that are read for one answer. */
  readonly bytesMax: number;
  /** After so long in one turn an answer ends early. */
  readonly msMax: number;
  readonly isWanted: (key: Key) => boolean;
  /** Nothing for a row that is none. */
  readonly recordIn: (row: Uint8Array) => Uint8Array | undefined;
}

/** Of one answer, whatever is asked for, but for a row that is longer by itself. */
const BYTES_MAX: number = 1024 * 1024;
const ROWS_MS_MAX = 4;
/** A backup is a chore of the night; keys are asked for at any time. */
const KEYS_MS_MAX = 1;

export function tellingOf(ask: RowsAsk | KeysAsk): RowTelling {
  const { partition } = ask;
  if (ask.kind === "rows-ask") {
    return {
      place: partition,
      bytesMax: Math.min(ask.bytesMax, BYTES_MAX),
      msMax: ROWS_MS_MAX,
      isWanted: () => true,
      recordIn: recordBytesOf,
    };
  }
  const { isKept, under } = ask;
  return {
    place: isKept ? HINT_PARTITIONS + partition : partition,
    bytesMax: BYTES_MAX,
    msMax: KEYS_MS_MAX,
    isWanted: (key) => key.startsWith(under),
    recordIn: isKept ? outlineInHint : outlineInRow,
  };
}

function outlineInRow(row: Uint8Array): Uint8Array {
  return outlineAt(recordBytesOf(row), Date.now());
}

function outlineInHint(row: Uint8Array): Uint8Array | undefined {
  const hint = decodeHintRow(row);
  return hint === undefined ? undefined : outlineAt(hint.record, Date.now());
}
