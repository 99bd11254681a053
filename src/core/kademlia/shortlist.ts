/**
 * The way of one look-up: whom it has heard of, closest to the target first.
 *
 *     n3  answered   ┐
 *     n8  asked      │ the `wanted` closest that are not silent: the look-up is over
 *     n1  answered   ┘ when all of these have answered
 *     n5  fresh
 *     n9  silent
 *
 * Distances are never equal, so whoever is mentioned twice is found at its place. The list is
 * bounded, and its far end is what falls off.
 */
import type { Contact, Reply } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import { compareDistance } from "./distance.ts";

export interface Candidate {
  readonly contact: Contact;
  /** Steps from this node's own contacts, which are the first. */
  readonly hops: number;
  state: "fresh" | "asked" | "answered" | "silent";
  /** It was silent once, and is asked once more. */
  isDoubted: boolean;
  reply: Reply | undefined;
}

export class Shortlist {
  readonly #target: OverlayId;
  readonly #lengthMax: number;
  readonly #candidates: Candidate[] = [];

  constructor(target: OverlayId, lengthMax: number) {
    this.#target = target;
    this.#lengthMax = lengthMax;
  }

  add(contact: Contact, hops: number): void {
    const candidates = this.#candidates;
    let at = 0;
    let end = candidates.length;
    while (at < end) {
      const middle = (at + end) >> 1;
      const order = compareDistance(this.#target, candidates[middle]!.contact.id, contact.id);
      if (order === 0) return;
      if (order < 0) at = middle + 1;
      else end = middle;
    }
    if (at >= this.#lengthMax) return;
    const candidate = {
      contact,
      hops,
      state: "fresh",
      isDoubted: false,
      reply: undefined,
    } as const;
    candidates.splice(at, 0, { ...candidate });
    if (candidates.length > this.#lengthMax) candidates.pop();
  }

  get(id: OverlayId): Candidate | undefined {
    return this.#candidates.find(({ contact }) => contact.id === id);
  }

  /** The closest who was not asked, if it is among the `wanted` closest that count. */
  next(wanted: number): Candidate | undefined {
    let count = 0;
    for (const candidate of this.#candidates) {
      if (candidate.state === "fresh") return candidate;
      if (candidate.state !== "silent" && ++count === wanted) return undefined;
    }
    return undefined;
  }

  /** Whether nothing that is still to be heard could change the `wanted` closest. */
  isSettled(wanted: number): boolean {
    let count = 0;
    for (const { state } of this.#candidates) {
      if (state === "fresh" || state === "asked") return false;
      if (state === "answered" && ++count === wanted) return true;
    }
    return true;
  }

  answered(): Candidate[] {
    return this.#candidates.filter(({ state }) => state === "answered");
  }
}
