/**
 * The directory of a simulated disk. It tracks the files and decides which entries survive a crash.
 *
 * An entry becomes durable with the first sync of its file. A removal becomes durable with a sync
 * of any file that was requested after the removal completed, or with a sync of a file of the same
 * name, because a sync also writes the directory after a removal. Until then, a crash may bring the
 * file back. The entry of a file that was never synced stays uncertain even then, although a real
 * directory would persist both, because code must not rely on that.
 */
import type { Random } from "../../../core/base/random.ts";
import type { DiskFault } from "./disk-faults.ts";
import { SimulatedFile } from "./simulated-file.ts";
import { losePower } from "./power-loss.ts";

interface Unlinked {
  readonly number: number;
  readonly name: string;
  readonly file: SimulatedFile;
}

/** A snapshot of a directory, which can be restored to this disk or another one. */
export type DiskCopy = ReadonlyMap<string, Uint8Array>;

export class DiskDirectory {
  #files = new Map<string, SimulatedFile>();
  /** Removed files that a crash may bring back, oldest first. */
  #unlinked: Unlinked[] = [];
  #unlinks = 0;

  /** The number of removals so far, all of which a sync requested now makes durable. */
  get unlinks(): number {
    return this.#unlinks;
  }

  /** The total visible size of all files. */
  get bytes(): number {
    let bytes = 0;
    for (const file of this.#files.values()) bytes += file.cached.length;
    return bytes;
  }

  get(name: string): SimulatedFile | undefined {
    return this.#files.get(name);
  }

  /** Returns the file, creating it if necessary. */
  open(name: string): SimulatedFile {
    let file = this.#files.get(name);
    if (file === undefined) {
      file = new SimulatedFile();
      this.#files.set(name, file);
    }
    return file;
  }

  /** Returns the files sorted by name, so that the order does not depend on creation order. */
  entries(): readonly (readonly [name: string, file: SimulatedFile])[] {
    return [...this.#files].sort(([left], [right]) => (left < right ? -1 : left > right ? 1 : 0));
  }

  unlink(name: string): void {
    const file = this.#files.get(name);
    if (file === undefined) return;
    this.#files.delete(name);
    this.#unlinked.push({ number: ++this.#unlinks, name, file });
  }

  /** Makes the entry of a synced file durable, along with the first `unlinks` removals. */
  sync(name: string, unlinks: number): void {
    const file = this.#files.get(name);
    if (file !== undefined) file.isEntryDurable = true;
    if (this.#unlinked.length === 0) return;
    this.#unlinked = this.#unlinked.filter((gone) => gone.number > unlinks && gone.name !== name);
  }

  /** Deletes a file so that no crash can bring it back. */
  lose(name: string): void {
    this.#files.delete(name);
  }

  losePower(random: Random, onFault: (fault: DiskFault) => void): void {
    const left = new Map<string, SimulatedFile>();
    for (const [name, file] of this.entries()) {
      if (file.isEntryDurable || random.chance(0.5)) left.set(name, file);
      else onFault("directory-entry-lost");
    }
    for (const { name, file } of this.#unlinked.toReversed()) {
      if (left.has(name) || random.chance(0.5)) continue;
      left.set(name, file);
      onFault("removal-undone");
    }
    for (const file of left.values()) losePower(file, random, onFault);
    this.#files = left;
    this.#unlinked = [];
  }

  copy(): DiskCopy {
    return new Map(this.entries().map(([name, file]) => [name, file.copy()]));
  }

  /** Replaces all files with those of the copy, which is not modified. */
  restore(copy: DiskCopy): void {
    this.#unlinked = [];
    this.#files = new Map(
      [...copy].map(([name, bytes]) => [name, SimulatedFile.fromDurableBytes(bytes)]),
    );
  }
}
