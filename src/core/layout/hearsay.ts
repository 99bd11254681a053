/**
 * What a node has heard of the layouts that others go by, and so whether its own may be over.
 *
 *     somebody was heard                    it is behind if that one is ahead
 *     nobody since the start                it is taken to be alone after a moment
 *     nobody ever, with this disk           it cannot know
 *
 * A disk that is new, or was put back, may stand for one that had handed its partitions on. Alone,
 * it would say "not found" of all that has been written since.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { Instant } from "../effects.ts";
import { everyVoter } from "../register/majorities.ts";
import type { Layout } from "../ring/layout.ts";
import type { NodeId } from "../ring/node-id.ts";
import type { OwnRows, Signed } from "./own-rows.ts";

const ROW = "met";
const HEAR_WITHIN_MS = 500;

export class Hearsay {
  readonly #self: NodeId;
  readonly #own: OwnRows;
  readonly #layout: () => Layout;
  #hasMet: boolean;
  #startedAt: Instant = Number.NEGATIVE_INFINITY;
  #latest = 0;

  constructor(self: NodeId, own: OwnRows, layout: () => Layout) {
    this.#self = self;
    this.#own = own;
    this.#layout = layout;
    const has = (name: Signed): boolean => own.getSigned(name) !== undefined;
    // One whose layout has rotted is back at that of its settings.
    this.#hasMet = has("witness")
      ? own.get("layout") !== undefined
      : has(ROW) || (this.#votesWithOthers && has("vote"));
  }

  get isBehind(): boolean {
    return this.#latest > this.#layout().epoch;
  }

  mayBeBehind(now: Instant): boolean {
    if (this.#latest > 0) return this.isBehind;
    if (this.#layout().nodes.length === 1) return false;
    return !this.#hasMet || now < this.#startedAt + HEAR_WITHIN_MS;
  }

  start(now: Instant): void {
    this.#startedAt = now;
  }

  /** True when no layout as late was heard of before. */
  hear(epoch: number): boolean {
    if (epoch <= this.#latest) return false;
    this.#latest = epoch;
    if (!this.#hasMet && this.#signsNothingElse) this.#own.putSigned(ROW, EMPTY_BYTES, () => {});
    this.#hasMet = true;
    return true;
  }

  /** Who is behind, or no member yet, signs the layout that it is told. */
  get #signsNothingElse(): boolean {
    const isMember = this.#layout().node(this.#self) !== undefined;
    return isMember && !this.isBehind && !this.#votesWithOthers;
  }

  /** Then it signs its vote, when they have told it theirs. */
  get #votesWithOthers(): boolean {
    const voters = everyVoter(this.#layout().voters);
    return voters.length > 1 && voters.includes(this.#self);
  }
}
