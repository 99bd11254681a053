/**
 * Stores the manifest in two files, overwriting the older one first. One valid copy therefore
 * survives a crash during a save, or the corruption of one file at any other time.
 *
 * `save` calls back once a manifest encoded after the call is durable. Calls made during a save
 * share the next one.
 */
import type { AppendResult, Disk } from "../disk.ts";
import { type DiskTask, runTask } from "./disk-task.ts";
import { encodeManifest, type SegmentManifest } from "./manifest.ts";
import type { Segments } from "./segments.ts";

export const MANIFEST_FILES = ["manifest-0", "manifest-1"] as const;

export class ManifestFile {
  /** The last manifest that this object has made durable. */
  saved: SegmentManifest | undefined = undefined;
  readonly #disk: Disk;
  readonly #store: Uint8Array;
  readonly #segments: Segments;
  #generation: number;
  #isSaving = false;
  #waiting: ((result: AppendResult) => void)[] = [];

  /** `generation` is the generation of the newest stored manifest. */
  constructor(disk: Disk, store: Uint8Array, generation: number, segments: Segments) {
    this.#disk = disk;
    this.#store = store;
    this.#generation = generation;
    this.#segments = segments;
  }

  save(onSaved: (result: AppendResult) => void): void {
    this.#waiting.push(onSaved);
    if (!this.#isSaving) this.#startSave();
  }

  #startSave(): void {
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#isSaving = true;
    runTask(this.#write(), (result) => {
      this.#isSaving = false;
      for (const onSaved of waiting) onSaved(result);
      if (this.#waiting.length > 0 && !this.#isSaving) this.#startSave();
    });
  }

  *#write(): DiskTask<AppendResult> {
    const first = yield* this.#writeOne();
    return first === "done" ? yield* this.#writeOne() : first;
  }

  *#writeOne(): DiskTask<AppendResult> {
    const generation = this.#generation + 1;
    const manifest = {
      store: this.#store,
      generation,
      loss: this.#segments.loss,
      segments: this.#segments.manifestEntries(),
    };
    const bytes = encodeManifest(manifest);
    const file = MANIFEST_FILES[generation % 2]!;
    const removed = yield (done) => this.#disk.remove(file, 0, done);
    if (removed !== "done") return removed;
    const appended = yield (done) => this.#disk.append(file, [bytes], done);
    if (appended !== "done") return appended;
    const synced = yield (done) => this.#disk.sync(file, done);
    if (synced === "done") [this.#generation, this.saved] = [generation, manifest];
    return synced;
  }
}
