/**
 * Assigns the changes of a view to rows. A new part goes to a row with room, an existing part is
 * changed in its row, and a removal goes to every row that has the part. `applySteps` then computes
 * the delta of each row.
 *
 * Every write to a key with chunks stores its header again. The write that overflows the header
 * therefore puts all its new parts in chunks, and moves the earlier ones there if the view allows.
 */
import { PART_COST, type Steps } from "../../base/steps.ts";
import { counterValueAt } from "../causality/counter.ts";
import { REGISTER } from "../causality/record.ts";
import { registerValue } from "../causality/register.ts";
import type { RowStep } from "./apply-steps.ts";
import { type Collection, type RowUsage, HEADER_ROW, isCollectionPart } from "./collection.ts";
import { type DataType, DATA_TYPES, dataTypeOfPath, hasMarker } from "./data-type.ts";
import type { KeyView, ViewStep } from "./key-view.ts";

export interface RowSteps {
  readonly row: number;
  readonly steps: readonly RowStep[];
}

type PartStep = Extract<ViewStep, { path: string }>;
type Filling = { -readonly [Field in keyof RowUsage]: RowUsage[Field] };

/** An estimate of the encoded size of a part, besides its path and value. */
const PART_OVERHEAD_BYTES = 16;
const CLEAR: readonly RowStep[] = [{ kind: "clear" }];

/** Returns the steps of each row that the view has changed, with the header last. */
export function* routeChanges(view: KeyView): Steps<readonly RowSteps[]> {
  if (view.steps.length === 0) return [];
  const router = new RowRouter(view, !view.isCleared && view.isChunked);
  if (yield* router.add(view.steps)) return router.finish();
  const chunked = new RowRouter(view, true);
  yield* chunked.add(movesOf(view));
  yield* chunked.add(view.steps);
  return chunked.finish();
}

/** Returns the steps that remove and add again each part of the header that has a single dot. */
function movesOf({ stored, isCleared, movedBytesMax }: KeyView): readonly PartStep[] {
  if (isCleared || stored.usage(HEADER_ROW).bytes > movedBytesMax) return [];
  const steps: PartStep[] = [];
  for (const dot of stored.header.dots) {
    const { kind, path } = dot;
    if (!isCollectionPart(dot) || stored.hasSiblings(path)) continue;
    const amount = counterValueAt(stored.header, path);
    if (amount === undefined && kind !== REGISTER) continue;
    steps.push({ kind: "remove", path });
    if (amount !== undefined) steps.push({ kind: "add", path, amount, arithmetic: "exact" });
    else steps.push({ kind: "put", path, value: registerValue(dot) });
  }
  return steps;
}

/** Returns the steps that empty the first chunks. */
export function clearChunks(collection: Collection, rowsMax: number): RowSteps[] {
  const changes: RowSteps[] = [];
  for (const { id } of collection.chunksFrom(0)) {
    if (changes.push({ row: id, steps: CLEAR }) === rowsMax) break;
  }
  return changes;
}

/** Returns the steps that leave a marker exactly if a chunk has parts. */
export function reconcileMarker(collection: Collection, rowsMax: number): readonly RowSteps[] {
  const isMarked = hasMarker(collection.header);
  if (collection.chunkParts === 0) {
    // Such chunks have only counter dots that a reset hides.
    const changes = clearChunks(collection, rowsMax);
    return isMarked ? [...changes, { row: HEADER_ROW, steps: [{ kind: "unmark" }] }] : changes;
  }
  const dataType = DATA_TYPES.find((each) => collection.countOf(each) > 0)!;
  return isMarked ? [] : [{ row: HEADER_ROW, steps: [{ kind: "mark", dataType }] }];
}

class RowRouter {
  readonly #view: KeyView;
  readonly #collection: Collection;
  readonly #headerSteps: RowStep[] = [];
  readonly #chunkSteps = new Map<number, RowStep[]>();
  /** The rows of the paths that earlier steps have changed. */
  readonly #changed = new Map<string, readonly number[]>();
  readonly #isChunked: boolean;
  #hasOverflowed = false;
  #chunkParts: number;
  /** The row that receives new parts. */
  #filling: Filling | undefined = undefined;
  #openChunks: Iterator<RowUsage, undefined> | undefined = undefined;
  #lastNewId = HEADER_ROW;

  constructor(view: KeyView, isChunked: boolean) {
    const { stored, isCleared } = view;
    this.#view = view;
    this.#collection = stored;
    this.#isChunked = isChunked;
    this.#chunkParts = isCleared ? 0 : stored.chunkParts;
  }

  /** Returns false if the key has no chunks, and a new part does not fit in its header. */
  *add(steps: readonly ViewStep[]): Steps<boolean> {
    for (const step of steps) {
      if ("path" in step && step.path !== "") this.#addPartStep(step);
      else this.#headerSteps.push(step);
      if (this.#hasOverflowed) return false;
      yield PART_COST;
    }
    return true;
  }

  /**
   * A write to a key with chunks renews the marker, or removes it with the last part of a chunk.
   */
  finish(): readonly RowSteps[] {
    const view = this.#view;
    const rows = view.isCleared ? clearChunks(this.#collection, Infinity) : [];
    for (const [row, steps] of this.#chunkSteps) rows.push({ row, steps });
    const steps = this.#headerSteps;
    if (this.#isChunked) {
      // A key that has just expired still needs its marker, so that its chunks are cleared.
      const dataType = view.dataType ?? this.#collection.dataType(view.wallMs) ?? this.#newType();
      const isEmptied =
        this.#chunkParts === 0 && (this.#chunkSteps.size > 0 || dataType === "text");
      if (isEmptied) steps.push({ kind: "unmark" });
      else if (dataType !== undefined && dataType !== "text") {
        steps.push({ kind: "mark", dataType });
      }
    }
    if (view.changeCount === 0 && view.steps.at(-1)!.kind === "put") {
      steps.push({ kind: "keep-version" });
    }
    if (steps.length > 0) rows.push({ row: HEADER_ROW, steps });
    return rows;
  }

  /** Returns the type of a key that the changes have both created and expired. */
  #newType(): DataType | undefined {
    const last = this.#view.steps.findLast((step): step is PartStep => "path" in step);
    return last && dataTypeOfPath(last.path);
  }

  #addPartStep(step: PartStep): void {
    const { path } = step;
    const rows =
      this.#changed.get(path) ?? (this.#view.isCleared ? [] : this.#collection.rowsOf(path));
    if (step.kind === "remove") {
      for (const row of rows) this.#remove(row, path);
      this.#changed.set(path, []);
      return;
    }
    // The highest row keeps the part, so that a scan by row cannot miss it.
    const row = rows.at(-1) ?? this.#allocate(path, step.kind === "put" ? step.value.length : 0);
    this.#stepsOf(row).push(step);
    if (step.kind === "add" && rows.length > 1) {
      // A counter is the sum over all of its rows. A change feed sees only those that are written.
      for (const other of rows.slice(0, -1)) this.#stepsOf(other).push({ ...step, amount: 0 });
      return;
    }
    for (const other of rows) if (other !== row) this.#remove(other, path);
    this.#changed.set(path, [row]);
  }

  #remove(row: number, path: string): void {
    this.#stepsOf(row).push({ kind: "remove", path });
    if (row !== HEADER_ROW) this.#chunkParts--;
  }

  #stepsOf(row: number): RowStep[] {
    if (row === HEADER_ROW) return this.#headerSteps;
    let steps = this.#chunkSteps.get(row);
    if (steps === undefined) this.#chunkSteps.set(row, (steps = []));
    return steps;
  }

  /** Returns the row for a new part. */
  #allocate(path: string, valueBytes: number): number {
    const { limits } = this.#collection;
    const { isCleared } = this.#view;
    const bytes = path.length + valueBytes + PART_OVERHEAD_BYTES;
    if (!this.#isChunked) {
      const stored = isCleared ? emptyRow(HEADER_ROW) : this.#collection.usage(HEADER_ROW);
      const header = (this.#filling ??= usageOf(stored));
      const fits = header.parts < limits.parts && header.bytes + bytes <= limits.bytes;
      this.#hasOverflowed = !fits && header.parts > 0;
      return fill(header, bytes);
    }
    this.#chunkParts++;
    if (bytes > limits.bytes / 2) return this.#newChunk().id;
    if (this.#filling === undefined || !this.#collection.hasRoom(this.#filling)) {
      const open = isCleared ? undefined : (this.#openChunks ??= this.#collection.openChunks());
      this.#filling = usageOf(open?.next().value ?? this.#newChunk());
    }
    return fill(this.#filling, bytes);
  }

  #newChunk(): RowUsage {
    this.#lastNewId = this.#collection.freeIdAfter(this.#lastNewId);
    return emptyRow(this.#lastNewId);
  }
}

function emptyRow(id: number): RowUsage {
  return { id, parts: 0, bytes: 0 };
}

function usageOf({ id, parts, bytes }: RowUsage): Filling {
  return { id, parts, bytes };
}

function fill(row: Filling, bytes: number): number {
  row.parts++;
  row.bytes += bytes;
  return row.id;
}
