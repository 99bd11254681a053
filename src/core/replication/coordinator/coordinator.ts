/**
 * The open operations of a node: admission, start, and the way of each reply to its operation.
 *
 * Admission is where a node says no while it still can: a request that is malformed, asks for more
 * owners than there are, or would push the node beyond its bounds is answered at once and nothing
 * of it stays.
 */
import { assert } from "../../base/assert.ts";
import type { DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import { Numbered } from "../../base/numbered.ts";
import type { Random } from "../../base/random.ts";
import { ShareBudget } from "../../base/share-budget.ts";
import type { SipKey } from "../../base/siphash.ts";
import type { WallTime } from "../../base/wall-time.ts";
import type { CasTalk } from "../../consensus/cas/messages.ts";
import type { Context } from "../../model/causality/context.ts";
import { openContext } from "../../model/causality/sealed-context.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { StandIns } from "../../model/ring/stand-ins.ts";
import type { NodeConfig } from "../../protocol/config.ts";
import type { Effects } from "../../protocol/effects.ts";
import { type ReplicationMessage, type Refusal, answer } from "../../protocol/messages.ts";
import { type Failed, type Outcome, failed } from "../../protocol/outcomes.ts";
import { type ClientRequest, TTL_MS_MAX } from "../../protocol/requests.ts";
import { CasOperation, casBroken, mixed } from "./cas.ts";
import { ChangeRead } from "./change-read.ts";
import { ChangeOperation } from "./change.ts";
import { DeleteOperation } from "./delete.ts";
import type { Begun, Desk, Liveness, OwnHints, OwnRegisters, OwnReplica } from "./desk.ts";
import { EarlyRead } from "./early-read.ts";
import { ForwardOperation } from "./forward.ts";
import { GetOperation } from "./get.ts";
import { InFlightLimit } from "./in-flight-limit.ts";
import type { Admitted, Operation } from "./operation.ts";
import { placeRequest } from "./placed.ts";
import { PutOperation } from "./put.ts";
import { SessionGetOperation } from "./session-get.ts";

/** All that a desk has but what the coordinator itself is. */
export interface CoordinatorSetup extends Omit<
  Desk,
  "standIns" | "hedges" | "isBusy" | "isCrowded" | "takeBack" | "close" | "answered" | "beginAnew"
> {
  readonly random: Random;
  readonly era: () => number;
}

/** Hedges that a node has saved up when an owner begins to stall. */
const HEDGES_MAX = 20;

export class Coordinator implements Desk {
  readonly self: NodeId;
  readonly identity: { readonly high: number; readonly low: number };
  readonly config: NodeConfig;
  readonly secret: SipKey;
  readonly effects: Effects<ReplicationMessage | CasTalk>;
  readonly liveness: Liveness;
  readonly replica: OwnReplica;
  readonly hints: OwnHints;
  readonly registers: OwnRegisters;
  readonly standIns: StandIns = new StandIns();
  readonly deadlines: DeadlineWheel;
  readonly hedges: ShareBudget;
  readonly layout: () => Layout;
  readonly wall: WallTime;
  readonly #era: () => number;
  readonly mayRepair: (now: Instant) => boolean;
  readonly mayBeBehind: (now: Instant) => boolean;
  readonly #operations: Numbered<Operation>;
  readonly #limit: InFlightLimit;
  #inFlight = 0;
  #requestedAt: Instant = Number.NEGATIVE_INFINITY;
  #inFlightBytes = 0;
  /** Bytes of all operations, also of those that are answered and wait for late owners. */
  #openBytes = 0;

  constructor(setup: CoordinatorSetup) {
    this.self = setup.self;
    this.identity = setup.identity;
    this.config = setup.config;
    this.secret = setup.secret;
    this.effects = setup.effects;
    this.liveness = setup.liveness;
    this.replica = setup.replica;
    this.hints = setup.hints;
    this.registers = setup.registers;
    this.deadlines = setup.deadlines;
    this.hedges = new ShareBudget(setup.config.hedgeShare, HEDGES_MAX);
    this.layout = setup.layout;
    this.wall = setup.wall;
    this.#era = setup.era;
    this.mayRepair = setup.mayRepair;
    this.mayBeBehind = setup.mayBeBehind;
    this.#limit = new InFlightLimit(setup.config.inFlightMax);
    // Replies may arrive after a restart. A random start of 48 bits keeps the numbers of two lives
    // apart.
    this.#operations = new Numbered(
      setup.random.next() * 0x1_0000 + setup.random.integer(0x1_0000),
    );
  }

  /** Requests without an answer yet. */
  get inFlight(): number {
    return this.#inFlight;
  }

  /** Operations that somebody is still waited for, answered or not. */
  get openCount(): number {
    return this.#operations.size;
  }

  /** When the last came. */
  get requestedAt(): Instant {
    return this.#requestedAt;
  }

  /** So many of them the node takes now. */
  get inFlightLimit(): number {
    return this.#limit.value;
  }

  /** What a request takes of late, and what it took at best. */
  get latencyMs(): number {
    return this.#limit.latencyMs;
  }

  get bestLatencyMs(): number {
    return this.#limit.bestMs;
  }

  get isBusy(): boolean {
    const { inFlightBytesMax } = this.config;
    return this.#inFlight * 2 > this.#limit.value || this.#inFlightBytes * 2 > inFlightBytesMax;
  }

  get isCrowded(): boolean {
    const { inFlightMax, inFlightBytesMax } = this.config;
    return this.#operations.size > inFlightMax * 2 || this.#openBytes > inFlightBytesMax;
  }

  request(now: Instant, request: ClientRequest, asker: NodeId | undefined): void {
    this.#requestedAt = now;
    const admitted = this.#admit(now, request, asker);
    if ("kind" in admitted) return this.#refuse(request, asker, admitted);
    const operation = this.#operationFor(now, admitted);
    if (operation === undefined) {
      return this.#refuse(request, asker, this.#notOwner(admitted.epoch));
    }
    this.#limit.onAdmitted(++this.#inFlight);
    this.#inFlightBytes += admitted.bytes;
    this.#openBytes += admitted.bytes;
    this.#operations.set(admitted.id, operation);
    operation.start(now);
  }

  /** The clients of these requests are gone. Whoever forwarded one still waits for it. */
  abandon(now: Instant, requests: ReadonlySet<number>): void {
    for (const id of this.#operations.numbers()) {
      const operation = this.#operations.get(id);
      if (operation === undefined || operation.isAnswered) continue;
      const { asker, request } = operation.admitted;
      if (asker === undefined && requests.has(request.id)) operation.abandon(now);
    }
  }

  onWritten(now: Instant, from: NodeId, id: number): void {
    const operation = this.#operationOf(from, id);
    if (operation === undefined) return;
    const owner = operation.admitted.holders.indexOf(from);
    if (owner >= 0) operation.onWritten(now, owner);
    else operation.onHinted(now, from);
  }

  onSame(now: Instant, from: NodeId, id: number): void {
    const operation = this.#operationOf(from, id);
    const owner = operation?.admitted.owners.indexOf(from) ?? -1;
    if (owner >= 0) operation?.onSame(now, owner);
  }

  onHeld(now: Instant, from: NodeId, id: number, record: Uint8Array): void {
    const operation = this.#operationOf(from, id);
    if (operation === undefined) return;
    const owner = operation.admitted.owners.indexOf(from);
    if (owner >= 0) operation.onHeld(now, owner, record);
    else operation.onHeldFor(now, from, record);
  }

  onRefused(now: Instant, from: NodeId, id: number, reason: Refusal): void {
    const operation = this.#operationOf(from, id);
    if (operation === undefined) return;
    const owner = operation.admitted.holders.indexOf(from);
    if (owner >= 0) operation.onRefused(now, owner, reason);
    else operation.onStandInRefused(now, from, reason);
  }

  onPong(now: Instant, from: NodeId, id: number): void {
    const operation = this.#operationOf(from, id);
    const owner = operation?.admitted.owners.indexOf(from) ?? -1;
    if (owner >= 0) operation?.onPong(now, owner);
  }

  onAnswer(now: Instant, from: NodeId, id: number, outcome: Outcome): void {
    const operation = this.#operations.get(id);
    if (operation === undefined) return this.#dropped(from);
    operation.onAnswer(now, from, outcome);
  }

  /** This peer does a request for this node: whether anybody waits for that. */
  isAskedOf(peer: NodeId, id: number): boolean {
    return this.#operations.get(id)?.isAskedOf(peer) ?? false;
  }

  onWanted(now: Instant, from: NodeId, id: number, isWanted: boolean): void {
    const operation = this.#operations.get(id);
    if (operation?.admitted.asker === from) operation.onWanted(now, isWanted);
  }

  /** Everybody who waits for this peer learns that it will not answer. */
  onPeerLost(now: Instant, peer: NodeId): void {
    // What one of them does may close another.
    for (const id of this.#operations.numbers()) this.#operations.get(id)?.onPeerLost(now, peer);
  }

  /** What began in an earlier era knows what others may have forgotten since: it is over. */
  endBefore(now: Instant, era: number): void {
    for (const id of this.#operations.numbers()) {
      const operation = this.#operations.get(id);
      if (operation !== undefined && operation.admitted.era < era) operation.expire(now);
    }
  }

  /**
   * The layout is another one. What has to do with a partition that has come to other owners, or to
   * another stage, goes on there: nobody listens any more to what it has asked.
   */
  onLayout(now: Instant): void {
    const layout = this.layout();
    for (const id of this.#operations.numbers()) {
      const operation = this.#operations.get(id);
      if (operation === undefined) continue;
      const { place, epoch } = operation.admitted;
      if (epoch === layout.epochOf(place.partition)) continue;
      if (operation.isAnswered) operation.dismiss(now);
      else if (operation.isOutdated) this.#goOn(now, operation);
    }
  }

  beginAnew(now: Instant, id: number): void {
    this.#goOn(now, this.#operations.get(id)!);
  }

  takeBack(now: Instant, id: number): void {
    const { admitted } = this.#operations.take(id)!;
    const operation = this.#ownOperationFor(now, admitted);
    this.#operations.set(id, operation);
    operation.start(now);
  }

  close(id: number): void {
    const operation = this.#operations.take(id);
    assert(operation !== undefined, "operation {} closed twice", id);
    this.#openBytes -= operation.admitted.bytes;
  }

  answered(now: Instant, { startedAt, deadlineAt, bytes }: Begun): void {
    this.#inFlight--;
    this.#inFlightBytes -= bytes;
    // What is refused at once says nothing of how long anything takes.
    if (now > startedAt) this.#limit.onAnswered(now, now - startedAt, deadlineAt - startedAt);
    assert(this.#inFlight >= 0 && this.#inFlightBytes >= 0, "more answers than requests");
  }

  #goOn(now: Instant, before: Operation): void {
    const { request, bytes, place } = before.admitted;
    const placed = placeRequest(this.layout(), place.partition, request, this.config);
    before.retire(now);
    if ("kind" in placed) return this.#giveUp(now, before.admitted, placed);
    const admitted = { ...before.admitted, ...placed, id: this.#operations.next() };
    const operation = before.successor(admitted) ?? this.#operationFor(now, admitted);
    if (operation === undefined) {
      return this.#giveUp(now, admitted, this.#notOwner(admitted.epoch));
    }
    this.#openBytes += bytes;
    this.#operations.set(admitted.id, operation);
    operation.start(now);
  }

  #giveUp(now: Instant, admitted: Admitted, outcome: Failed): void {
    this.answered(now, admitted);
    this.#refuse(admitted.request, admitted.asker, outcome);
  }

  #notOwner(epoch: number): Failed {
    return failed("NOT_OWNER", `${this.self} does not own this key at layout epoch ${epoch}`);
  }

  #operationFor(now: Instant, admitted: Admitted): Operation | undefined {
    if (!admitted.owners.includes(this.self)) {
      return admitted.request.forwarded ? undefined : new ForwardOperation(this, admitted);
    }
    if (this.#stepsBack(admitted)) return new ForwardOperation(this, admitted);
    return this.#ownOperationFor(now, admitted);
  }

  #ownOperationFor(now: Instant, admitted: Admitted): Operation {
    const { request } = admitted;
    if (request.mode === "cas") return new CasOperation(this, admitted);
    switch (request.operation) {
      case "get":
      case "look":
        if (admitted.readNeeded === 1 && this.mayBeBehind(now)) {
          return new EarlyRead(this, admitted);
        }
        return request.session
          ? new SessionGetOperation(this, admitted)
          : new GetOperation(this, admitted);
      case "put":
        return new PutOperation(this, admitted);
      case "delete":
        return new DeleteOperation(this, admitted);
      case "change":
        return ChangeRead.isNeeded(admitted)
          ? new ChangeRead(this, admitted)
          : new ChangeOperation(this, admitted);
    }
  }

  /** With a slow disk it leaves what it owns to an owner that is well, unless one has asked it. */
  #stepsBack({ owners, request }: Admitted): boolean {
    const { liveness, self } = this;
    if (request.forwarded) return false;
    // One node after the other is quicker than several that meet each other, and knows the others.
    if (request.mode === "cas" || request.operation === "change") {
      return owners.find((owner) => owner === self || liveness.isHeard(owner)) !== self;
    }
    if (!liveness.isDegraded(self)) return false;
    return owners.some((owner) => {
      return owner !== self && liveness.isLinked(owner) && liveness.isWell(owner);
    });
  }

  #admit(now: Instant, request: ClientRequest, asker: NodeId | undefined): Admitted | Failed {
    const { key } = request;
    this.wall.see(request.wallMs);
    const partition = this.layout().partitioner.of(key);
    const bytes = key.length + request.value.length + request.context.length;
    const problem = this.#overload(bytes) ?? this.#limitBroken(request);
    if (problem !== undefined) return problem;
    const placed = placeRequest(this.layout(), partition, request, this.config);
    if ("kind" in placed) return placed;
    if (request.mode !== "cas" && this.registers.hasValue(partition, key)) {
      return mixed(request, "a value of a cas bucket");
    }
    const context = this.#openContext(request);
    if (context !== undefined && "kind" in context) return context;
    const timeoutMs = request.timeoutMs === 0 ? this.config.requestTimeoutMs : request.timeoutMs;
    return {
      id: this.#operations.next(),
      request,
      place: { partition, key },
      // Field by field: behind a spread every field is added to an object that grows.
      owners: placed.owners,
      holders: placed.holders,
      sides: placed.sides,
      epoch: placed.epoch,
      readNeeded: placed.readNeeded,
      writeNeeded: placed.writeNeeded,
      readProper: placed.readProper,
      writeProper: placed.writeProper,
      era: this.#era(),
      context,
      asker,
      startedAt: now,
      deadlineAt: now + timeoutMs,
      bytes,
    };
  }

  #overload(bytes: number): Failed | undefined {
    const { inFlightMax, inFlightBytesMax } = this.config;
    const { value } = this.#limit;
    if (this.#inFlight >= value) {
      const most = value === inFlightMax ? `${value}` : `${value} of ${inFlightMax} for now`;
      const detail = `${this.#inFlight} requests in flight, at most ${most}`;
      return this.#overloaded(detail, value, this.#inFlight);
    }
    const after = this.#inFlightBytes + bytes;
    if (after <= inFlightBytesMax || this.#inFlight === 0) return undefined;
    const detail = `${after} bytes in flight, at most ${inFlightBytesMax}`;
    return this.#overloaded(detail, inFlightBytesMax, after);
  }

  #overloaded(detail: string, needed: number, got: number): Failed {
    this.#limit.onRefused();
    return failed("OVERLOADED", detail, { needed, got, retryAfterMs: this.#limit.retryAfterMs });
  }

  #limitBroken(request: ClientRequest): Failed | undefined {
    const { valueBytesMax, requestTimeoutMsMax } = this.config;
    const { value, timeoutMs } = request;
    if (value.length > valueBytesMax) {
      const detail = `the value has ${value.length} bytes, at most ${valueBytesMax}`;
      return failed("VALUE_TOO_LARGE", detail, { needed: valueBytesMax, got: value.length });
    }
    if (!(timeoutMs >= 0 && timeoutMs <= requestTimeoutMsMax)) {
      const detail = `timeoutMs ${timeoutMs} is not from 1 to ${requestTimeoutMsMax}`;
      return failed("INVALID_REQUEST", detail, { needed: requestTimeoutMsMax, got: timeoutMs });
    }
    return request.mode === "cas"
      ? casBroken(request)
      : (lifeBroken(request) ?? levelBroken(request));
  }

  #openContext(request: ClientRequest): Context | Failed | undefined {
    if (request.context.length === 0 || request.mode === "cas") return undefined;
    const { vectorEntriesMax } = this.config;
    const context = openContext(this.secret, request.key, request.context, vectorEntriesMax);
    if (context !== undefined) return context;
    const detail =
      "the context is not one of this cluster for this key, " +
      `or has more than ${vectorEntriesMax} entries`;
    return failed("CONTEXT_INVALID", detail);
  }

  #refuse(request: ClientRequest, asker: NodeId | undefined, outcome: Failed): void {
    const { operation, key, traceparent } = request;
    this.effects.note({
      kind: "request-finished",
      operation,
      key,
      outcome: outcome.code,
      elapsedMs: 0,
      needed: 0,
      owners: 0,
      isSentOn: false,
      traceparent,
    });
    if (asker === undefined) this.effects.reply(request.id, outcome);
    else this.effects.send(asker, answer(request.id, outcome));
  }

  /**
   * The operation that an owner's reply belongs to; a reply to nothing, or of nobody, is dropped.
   */
  #operationOf(from: NodeId, id: number): Operation | undefined {
    const operation = this.#operations.get(id);
    if (operation !== undefined) {
      const { holders } = operation.admitted;
      if (holders.includes(from) || operation.hasStandIn(from)) return operation;
    }
    this.#dropped(from);
    return undefined;
  }

  /** Too late for its operation, but it has spoken. */
  #dropped(from: NodeId): void {
    this.liveness.onSpoke(from);
    this.effects.note({ kind: "message-dropped", from, reason: "unknown-id" });
  }
}

function lifeBroken({ operation, ttlMs }: ClientRequest): Failed | undefined {
  if (ttlMs === 0) return undefined;
  if (operation !== "put") {
    return failed("INVALID_REQUEST", `ttlMs ${ttlMs} with a ${operation}: only a value expires`);
  }
  if (Number.isInteger(ttlMs) && ttlMs > 0 && ttlMs <= TTL_MS_MAX) return undefined;
  const detail = `ttlMs ${ttlMs} is not an integer from 1 to ${TTL_MS_MAX}`;
  return failed("INVALID_REQUEST", detail, { needed: TTL_MS_MAX, got: ttlMs });
}

/** All four, also those that this operation does not look at: a forwarded request carries them. */
function levelBroken(request: ClientRequest): Failed | undefined {
  for (const name of ["r", "w", "pr", "pw"] as const) {
    const level = request[name];
    if (typeof level === "string" || (Number.isInteger(level) && level >= 1)) continue;
    const detail = `${name} must be one, quorum, all, or an integer from 1, got ${level}`;
    return failed("INVALID_REQUEST", detail);
  }
  return undefined;
}
