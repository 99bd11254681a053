/**
 * Lets the commands that change one linearizable key in one tick share a write. See
 * docs/internals/exactly-once.md#command-groups.
 *
 * The first command has an ordinary operation, which starts at the end of the tick. The others are
 * its followers. They can join until its prepare begins, and its plan runs them on its own view.
 *
 *     follower ──the write succeeds with its command──▶ respond with its own outcome
 *         ├──────the outcome of that write is unknown─▶ resent, under its own call ID
 *         └──────anything else────────────────────────▶ runs alone
 */
import type { Instant } from "../../../base/instant.ts";
import type { Key } from "../../../model/ring/key.ts";
import { type CoreReceipt, failed, type Outcome } from "../../../protocol/outcomes.ts";
import { type ClientRequest, isReadOnly } from "../../../protocol/requests.ts";
import type { CoordinatorEnv } from "../env.ts";
import {
  type AdmittedRequest,
  CoordinatorOperation,
  type Followers,
  withReceipt,
} from "../operation.ts";

/** These two limit the work that is lost if a group is dissolved. */
const COMMANDS_MAX = 64;
const COMMAND_BYTES_MAX = 16 * 1024;

export class Follower extends CoordinatorOperation {
  /** Set once the command has run. It holds if the write of the group succeeds. */
  outcome: Outcome | undefined = undefined;
  mayHaveWritten = false;
  readonly #first: CoordinatorOperation;

  constructor(first: CoordinatorOperation, admitted: AdmittedRequest) {
    super(first.env, admitted);
    this.#first = first;
  }

  start(now: Instant): void {
    this.admitted.timer.begin(now, "replicas");
    this.env.deadlines.set(this.deadline, this.admitted.deadlineAt);
  }

  /** The write of the group is rerouted instead. */
  override get isOutdated(): boolean {
    return false;
  }

  onDeadline(now: Instant): void {
    const first = this.#first;
    // If both time out together, the first one can tell whether the commit has been sent.
    if (!first.hasResponded && now >= first.admitted.deadlineAt) first.onDeadline(now);
    if (!this.hasResponded) this.expire(now);
  }

  expire(now: Instant): void {
    const counts = { needed: this.admitted.writeNeeded };
    const detail = "too few replicas responded before the timeout";
    const failure = this.mayHaveWritten
      ? failed("OUTCOME_UNKNOWN", detail, counts)
      : failed("QUORUM_NOT_MET", `${detail}; nothing was written`, counts);
    this.#finish(now, failure);
  }

  succeed(now: Instant, receipt: CoreReceipt): void {
    this.#finish(now, withReceipt(this.outcome!, receipt));
  }

  runAlone(now: Instant): void {
    const { env, admitted } = this;
    if (now >= admitted.deadlineAt) return this.expire(now);
    const changes = { gcEpoch: env.gcEpoch() };
    env.restart(now, admitted.id, this.mayHaveWritten ? { ...changes, isInDoubt: true } : changes);
  }

  onLost(): void {}

  protected abandonPending(): void {}

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}

class CommandGroup implements Followers {
  readonly first: CoordinatorOperation;
  isStarted = false;
  hasRun = false;
  followers: Follower[] = [];
  readonly #open: Map<Key, CommandGroup>;
  readonly #released: Follower[];

  constructor(first: CoordinatorOperation, open: Map<Key, CommandGroup>, released: Follower[]) {
    this.first = first;
    this.#open = open;
    this.#released = released;
  }

  close(): boolean {
    const { key } = this.first.admitted.rowId;
    if (this.#open.get(key) === this) this.#open.delete(key);
    return this.followers.length > 0;
  }

  select(now: Instant, mayRun: (follower: AdmittedRequest) => boolean): AdmittedRequest[] {
    this.followers = this.followers.filter((follower) => {
      const { hasResponded, admitted } = follower;
      const stays = !hasResponded && now < admitted.deadlineAt && mayRun(admitted);
      if (!stays) this.#released.push(follower);
      return stays;
    });
    return this.followers.map(({ admitted }) => admitted);
  }

  onRun(outcomes: readonly Outcome[], hasChanges: boolean): void {
    this.hasRun = true;
    this.followers.forEach((follower, at) => {
      follower.outcome = outcomes[at]!;
      follower.mayHaveWritten = hasChanges;
    });
  }

  results(): { request: ClientRequest; outcome: Outcome }[] {
    if (!this.hasRun) return [];
    return this.followers.map(({ admitted: { request }, outcome }) => ({
      request,
      outcome: outcome!,
    }));
  }

  end(now: Instant, outcome: Outcome): void {
    if (outcome.kind === "failed") return this.dissolve(outcome.code === "OUTCOME_UNKNOWN");
    if (!this.hasRun) return this.dissolve(false);
    for (const follower of this.followers.splice(0)) {
      if (!follower.hasResponded) follower.succeed(now, outcome.receipt);
    }
  }

  dissolve(isInDoubt: boolean): void {
    if (!this.close()) return;
    for (const follower of this.followers.splice(0)) {
      follower.mayHaveWritten &&= isInDoubt;
      this.#released.push(follower);
    }
  }
}

/** The groups of one coordinator. */
export class CommandGroups {
  readonly #env: CoordinatorEnv;
  /** The groups that still take followers. */
  readonly #open: Map<Key, CommandGroup> = new Map();
  /** The groups of this tick, and the followers that have left theirs. Both wait for `flush`. */
  readonly #new: CommandGroup[] = [];
  readonly #released: Follower[] = [];

  constructor(env: CoordinatorEnv) {
    this.#env = env;
  }

  get needsFlush(): boolean {
    return this.#new.length + this.#released.length > 0;
  }

  /** Returns the operation of a new request if it can follow an earlier one. */
  follow(admitted: AdmittedRequest): Follower | undefined {
    const group = this.#open.size === 0 ? undefined : this.#open.get(admitted.rowId.key);
    if (group === undefined || group.followers.length + 1 === COMMANDS_MAX) return undefined;
    if (!mayShareWrite(this.#env, admitted)) return undefined;
    const follower = new Follower(group.first, admitted);
    group.followers.push(follower);
    return follower;
  }

  /** Returns true if this new write begins a group, so that `flush` starts it. */
  begin(first: CoordinatorOperation): boolean {
    const { admitted } = first;
    if (!mayShareWrite(this.#env, admitted)) return false;
    const group = (admitted.followers = new CommandGroup(first, this.#open, this.#released));
    this.#open.set(admitted.rowId.key, group);
    this.#new.push(group);
    return true;
  }

  /** Starts the commands that a new request of the same keys must not overtake. */
  flushBefore(now: Instant, { operation, key }: ClientRequest): void {
    this.#runReleased(now);
    if (this.#open.size === 0) return;
    // Later commands must not overtake a write either, so they cannot join these groups.
    if (operation === "batch") this.#open.clear();
    if (operation === "batch" || operation === "range") return this.flush(now);
    const group = this.#open.get(key);
    if (group === undefined) return;
    if (!isReadOnly(operation)) group.close();
    this.#start(now, group);
  }

  has(key: Key): boolean {
    return this.#open.size > 0 && this.#open.has(key);
  }

  flush(now: Instant): void {
    this.#runReleased(now);
    if (this.#new.length > 0) for (const group of this.#new.splice(0)) this.#start(now, group);
  }

  #start(now: Instant, group: CommandGroup): void {
    const { first, isStarted } = group;
    if (isStarted || first.hasResponded) return;
    group.isStarted = true;
    if (now < first.admitted.deadlineAt) first.start(now);
    else first.expire(now);
    this.#runReleased(now);
  }

  #runReleased(now: Instant): void {
    if (this.#released.length === 0) return;
    for (const each of this.#released.splice(0)) if (!each.hasResponded) each.runAlone(now);
  }
}

/**
 * A follower needs a call ID, with which it learns its outcome if the first command gives up. A
 * change feed shows each write, and size limits and unique indexes check each request.
 */
export function mayShareWrite(env: CoordinatorEnv, { request, bytes }: AdmittedRequest): boolean {
  const { operation, call, key } = request;
  if (operation !== "mutate" || call?.isResent !== false) return false;
  if (bytes > COMMAND_BYTES_MAX) return false;
  if (env.journals.hasFeed(key) || env.sizeLimits.of(key) !== undefined) return false;
  return env.layout().catalogue.uniqueIndexesOf(key) === undefined;
}
