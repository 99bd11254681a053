/**
 * Assigns the steps of one mutation to rows. A new part goes to a row with room, an existing part
 * is changed in its row, and a removal goes to every row that has the part.
 */
import {
  applySteps,
  type MutationAuthor,
  type MutationError,
  type RowStep,
} from "./apply-steps.ts";
import { type Collection, HEADER_ROW, type RowUsage } from "./collection.ts";
import { type DataType, dataTypeOfPath, isMarker } from "./data-type.ts";
import { exactStep } from "./increment.ts";

export interface RowSteps {
  readonly row: number;
  readonly steps: readonly RowStep[];
}

type PartStep = Extract<RowStep, { path: string }>;
type Filling = { -readonly [Field in keyof RowUsage]: RowUsage[Field] };

/** An estimate of the encoded size of a part, besides its path and value. */
const PART_OVERHEAD_BYTES = 16;

export class RowRouter {
  readonly #collection: Collection;
  readonly #author: MutationAuthor;
  readonly #headerSteps: RowStep[] = [];
  readonly #chunkSteps = new Map<number, RowStep[]>();
  /** The rows of the paths that earlier steps have changed. */
  readonly #changed = new Map<string, readonly number[]>();
  /** True if none of the stored parts count any longer. The key then has no chunks. */
  #isCleared = false;
  #isChunked: boolean;
  #chunkParts: number;
  /** The row that receives new parts. */
  #filling: Filling | undefined = undefined;
  #openChunks: Iterator<RowUsage, undefined> | undefined = undefined;
  #lastNewId = HEADER_ROW;
  /** The type of the last part that went to a chunk. */
  #chunkType: DataType | undefined = undefined;

  constructor(collection: Collection, author: MutationAuthor, isChunked: boolean) {
    this.#collection = collection;
    this.#author = author;
    this.#isChunked = isChunked;
    this.#chunkParts = collection.chunkParts;
  }

  add(step: RowStep): MutationError | undefined {
    if (step.kind === "clear" || step.kind === "replace") {
      this.#isCleared = true;
      this.#isChunked = false;
      this.#filling = undefined;
      this.#changed.clear();
      this.#chunkSteps.clear();
      this.#chunkParts = 0;
    }
    if ("path" in step && step.path !== "" && !isMarker(step.path)) return this.#addPartStep(step);
    this.#headerSteps.push(step);
    return undefined;
  }

  /**
   * Returns the steps of each row, with the header last. A write to a key with chunks renews the
   * marker, or removes it together with the last part of the chunks.
   */
  finish(dataType: DataType | undefined): readonly RowSteps[] {
    const rows = [...this.#chunkSteps].map(([row, steps]) => ({ row, steps }));
    const steps = this.#headerSteps;
    const markedType = this.#chunkType ?? dataType;
    if (this.#isChunked && markedType !== undefined && markedType !== "text") {
      // The marker precedes the TTL steps, which have no effect on an empty header.
      const at = steps.findLastIndex(({ kind }) => kind === "clear" || kind === "replace") + 1;
      if (this.#chunkParts === 0 && rows.length > 0) steps.push({ kind: "unmark" });
      else if (rows.length + steps.length > 0) {
        steps.splice(at, 0, { kind: "mark", dataType: markedType });
      }
    }
    return [...rows, { row: HEADER_ROW, steps }];
  }

  #addPartStep(step: PartStep): MutationError | undefined {
    const { path } = step;
    const rows = this.#changed.get(path) ?? (this.#isCleared ? [] : this.#collection.rowsOf(path));
    if (step.kind === "remove") {
      for (const row of rows) this.#remove(row, path);
      // The header may have dots that a counter reset hides.
      if (rows.length === 0 && !this.#isChunked) this.#headerSteps.push(step);
      this.#changed.set(path, []);
      return undefined;
    }
    const isPut = step.kind === "put";
    if (isPut && step.when === (rows.length === 0 ? "if-present" : "if-absent")) return undefined;
    if (!isPut && rows.length > 1) return this.#addToSeveral(step, rows);
    // The highest row keeps the part, so that a scan by row cannot miss it.
    const row = rows.at(-1) ?? this.#allocate(path, isPut ? step.value.length : 0);
    for (const other of rows) if (other !== row) this.#remove(other, path);
    this.#stepsOf(row).push(isPut && step.when !== "always" ? { ...step, when: "always" } : step);
    this.#changed.set(path, [row]);
    return undefined;
  }

  /** Checks an increment against the sum of all rows, and adds it to a row that accepts it. */
  #addToSeveral(
    step: Extract<RowStep, { kind: "add" }>,
    rows: readonly number[],
  ): MutationError | undefined {
    const dots = rows.flatMap((id) => this.#collection.record(id).dots);
    const exact = exactStep(this.#collection.value(step.path), step, dots);
    if ("code" in exact) return exact;
    if (exact.kind === "put") return this.#addPartStep(exact);
    const row = rows.findLast((id) => {
      return !("code" in applySteps(this.#collection.record(id), [exact], this.#author));
    });
    this.#stepsOf(row ?? rows[0]!).push(exact);
    return undefined;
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
    const bytes = path.length + valueBytes + PART_OVERHEAD_BYTES;
    if (!this.#isChunked) {
      const stored = this.#isCleared ? emptyRow(HEADER_ROW) : this.#collection.usage(HEADER_ROW);
      const header = (this.#filling ??= usageOf(stored));
      const fits = header.parts < limits.parts && header.bytes + bytes <= limits.bytes;
      if (fits || header.parts === 0) return fill(header, bytes);
      this.#isChunked = true;
      this.#filling = undefined;
    }
    this.#chunkParts++;
    this.#chunkType = dataTypeOfPath(path);
    if (bytes > limits.bytes / 2) return this.#newChunk().id;
    if (this.#filling === undefined || !this.#collection.hasRoom(this.#filling)) {
      this.#openChunks ??= this.#collection.openChunks();
      this.#filling = usageOf(this.#openChunks.next().value ?? this.#newChunk());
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
