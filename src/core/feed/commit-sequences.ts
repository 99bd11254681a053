/**
 * The last commit that a reader has passed on in each partition. The copies of a commit are equal,
 * and the first ones arrive in the order of their log. A commit is therefore new if its sequence is
 * the highest of its partition. See docs/internals/journal.md.
 */
import type { CommitId } from "../journal/entry.ts";

export type Sequences = ReadonlyMap<number, number>;

export class CommitSequences {
  readonly #latest: Map<number, number>;
  /** An earlier copy of `#latest` and the commits since then, which snapshots share. */
  #base: Sequences;
  #added: CommitId[] = [];

  constructor(sequences: Sequences) {
    this.#latest = new Map(sequences);
    this.#base = sequences;
  }

  has({ partition, sequence }: CommitId): boolean {
    return sequence <= (this.#latest.get(partition) ?? 0);
  }

  knows(partition: number): boolean {
    return this.#latest.has(partition);
  }

  add(commit: CommitId): void {
    this.#latest.set(commit.partition, commit.sequence);
    if (this.#added.push(commit) <= this.#latest.size) return;
    this.#base = new Map(this.#latest);
    this.#added = [];
  }

  /** Returns, in constant time, a function that builds the present sequences. */
  snapshot(): () => Sequences {
    const [base, added, count] = [this.#base, this.#added, this.#added.length];
    return () => {
      const all = new Map(base);
      for (const { partition, sequence } of added.slice(0, count)) all.set(partition, sequence);
      return all;
    };
  }
}
