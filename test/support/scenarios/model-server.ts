/**
 * A plain model of one server, as the backend of the real client or of a real Redis session. It has
 * strings and stored replies. The test decides when each request runs, how many commands of its
 * run are reached, and when and how it is answered. The time is virtual.
 *
 * The model also checks each request as it arrives, and names the safety rule that it breaks.
 */
import assert from "node:assert/strict";
import { setImmediate as nextTurn } from "node:timers/promises";
import type { OutcomeCallback, RequestBackend } from "#src/client/request/backend.ts";
import type { ClientClock } from "#src/client/request/clock.ts";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { Random } from "#src/core/base/random.ts";
import { binaryToBytes, bytesToBinary } from "#src/core/base/utf8.ts";
import type { RespReply } from "#src/core/commands/reply.ts";
import { type BucketSettings, Catalogue } from "#src/core/model/buckets/catalogue.ts";
import { bucketOf, type Key, keyOf, userKeyOf } from "#src/core/model/keys/key.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { Layout } from "#src/core/model/ring/layout.ts";
import { failed, type Outcome } from "#src/core/protocol/outcomes.ts";
import type { RunClient } from "#src/core/protocol/request-client.ts";
import { type ClientRequest, isReadOnly } from "#src/core/protocol/requests.ts";
import { laterOutcomesOf } from "#src/core/protocol/run.ts";
import { WOULD_WAIT, wouldWait } from "#src/core/quorum/shared-run.ts";
import type { CallFailure, CallOutcome } from "#src/core/retry/call-outcome.ts";
import { CROSS_SLOT } from "#src/gateway/redis/session/program-session.ts";
import {
  decodePrograms,
  encodeResults,
  type ProgramBatch,
  type ProgramBatchResult,
} from "#src/gateway/redis/session/program.ts";
import type { Task } from "#src/gateway/redis/tasks/task.ts";

export const UNKNOWN: CallFailure = failed("OUTCOME_UNKNOWN", "the response was lost");
export const NO_QUORUM: CallFailure = failed("QUORUM_NOT_MET", "too few", { needed: 2, got: 1 });
/** An `APPEND` to a key with this suffix fails with `WRONG_TYPE`. */
export const LIST_SUFFIX = "list";
/** A script whose argument starts with this aborts its transaction. */
export const ABORTS = "abort";

const NODE = nodeId("n1");
const RECEIPT = {
  coordinator: NODE,
  epoch: 1,
  needed: 1,
  answered: 1,
  stored: 1,
  hinted: 0,
  siblings: 1,
};
const SUCCESS = { context: EMPTY_BYTES, receipt: RECEIPT };
const REFUSALS = ["QUORUM_NOT_MET", "OVERLOADED", "UNAVAILABLE", "NOT_OWNER", "DISK_FULL"] as const;
/** No step of a client or a gateway takes more turns of the event loop than this. */
const IDLE_TURNS = 3;

/** Returns a failure that asks for a longer pause than a call has, and so ends its retries. */
export function lasting(failure: CallFailure): CallFailure {
  return { ...failure, retryAfterMs: 60_000 };
}

export function settled(failure: CallFailure): CallFailure {
  return { ...failure, isSettled: true };
}

export interface Submitted {
  readonly request: ClientRequest;
  readonly client: RunClient | undefined;
  /** Its commands, such as `set a 1, get b`. Each program is in brackets. */
  readonly text: string;
  readonly settle: OutcomeCallback;
  /** Set once the request has run. */
  outcome?: CallOutcome;
}

/** A write that has taken effect. Its time is its position among all of them. */
export interface AppliedWrite {
  readonly key: Key;
  readonly argument: string;
  /** The value of the key afterward. */
  readonly value: string | null;
}

export class ModelServer implements RequestBackend {
  readonly submitted: Submitted[] = [];
  /** The requests that have not been answered, oldest first. */
  readonly open: Submitted[] = [];
  readonly writes: AppliedWrite[] = [];
  readonly clock: ClientClock;
  /** A shared run ends before a command of these keys, which would have to wait. */
  readonly busyKeys: Set<Key> = new Set();
  /** It changes whenever the code under test does something that the test can see. */
  activity = 0;
  #layout: Layout;
  #now = 0;
  #timers: { readonly dueAt: number; readonly action: () => void }[] = [];
  readonly #values = new Map<Key, string | null>();
  /** These two are by the nonce of a call ID. */
  readonly #replies = new Map<number, CallOutcome>();
  readonly #calls = new Map<number, Submitted>();
  /** The requests that were answered with an unknown outcome, and may still run. */
  readonly #delayed: Submitted[] = [];
  readonly #scripts = new Set<string>();
  /** The sender and the key of each command at which a shared run has ended. */
  readonly #stoppers = new Set<string>();
  readonly #nodeCount: number;
  readonly #violations: string[] = [];

  constructor(buckets: Readonly<Record<string, BucketSettings>> = {}, nodeCount = 2) {
    this.#nodeCount = nodeCount;
    const random = new Random(1);
    this.#layout = layoutOf(1, buckets, nodeCount);
    this.clock = {
      now: () => this.#now,
      random: () => random.fraction(),
      after: (ms, action) => {
        const timer = { dueAt: this.#now + ms, action };
        this.#timers = [...this.#timers, timer].toSorted((one, other) => one.dueAt - other.dueAt);
        return () => void (this.#timers = this.#timers.filter((each) => each !== timer));
      },
    };
  }

  get openTexts(): readonly string[] {
    return this.open.map(({ text }) => text);
  }

  get texts(): readonly string[] {
    return this.submitted.map(({ text }) => text);
  }

  get isIdle(): boolean {
    return this.open.length + this.#timers.length === 0;
  }

  layout(): Layout {
    return this.#layout;
  }

  /** Replaces the settings of all buckets, as the end of a bucket move does. */
  setBuckets(buckets: Readonly<Record<string, BucketSettings>>): void {
    this.#layout = layoutOf(this.#layout.epoch + 1, buckets, this.#nodeCount);
  }

  wallMs(): number {
    return 1_000 + this.#now;
  }

  submit(request: ClientRequest, settle: OutcomeCallback, client?: RunClient): number {
    const submitted = { request, client, text: textOf(request), settle };
    this.#checkRequest(submitted);
    this.activity++;
    this.open.push(submitted);
    return this.submitted.push(submitted);
  }

  cancel(id: number): void {
    const at = this.open.indexOf(this.submitted[id - 1]!);
    if (at >= 0) this.open.splice(at, 1);
  }

  async close(): Promise<void> {}

  /** Runs up to `count` commands of a request, without answering it. */
  run(submitted: Submitted = this.open[0]!, count: number = Infinity): CallOutcome {
    const { request } = submitted;
    const { call, key } = request;
    if (call !== undefined && !this.#layout.catalogue.rulesOf(key).isLinearizable) {
      const refusal = call.isResent ? settled(UNKNOWN) : failed("STALE_CALL", "a Dynamo bucket");
      return (submitted.outcome = refusal);
    }
    const stored = call && this.#replies.get(call.nonce);
    if (stored !== undefined) return (submitted.outcome = stored);
    const isProgram = request.operation === "transaction";
    const outcome = isProgram ? this.#runPrograms(request, count) : this.#runAll(request, count);
    if (call === undefined || (outcome.kind === "failed" && !call.isResent)) {
      return (submitted.outcome = outcome);
    }
    submitted.outcome = outcome.kind === "failed" ? settled(outcome) : outcome;
    this.#replies.set(call.nonce, submitted.outcome);
    return submitted.outcome;
  }

  /** Answers an open request, and waits for what follows from that without a timer. */
  async answer(outcome: CallOutcome, submitted: Submitted = this.open[0]!): Promise<void> {
    this.#answer(outcome, submitted);
    await this.untilQuiet();
  }

  /** Runs and answers an open request. */
  async serve(count: number = Infinity, submitted: Submitted = this.open[0]!): Promise<void> {
    await this.answer(this.run(submitted, count), submitted);
  }

  /** Answers the oldest request with a failure, and lets the time pass until its retry. */
  async fail(failure: CallFailure): Promise<void> {
    await this.answer(failure);
    this.#fireTimer();
    await this.untilQuiet();
  }

  /** Serves the requests until none is left, always the newest one first. */
  async serveAll(): Promise<void> {
    for (let steps = 0; !this.isIdle; steps++) {
      assert.ok(steps < 1_000, "the requests never end");
      if (this.open.length === 0) this.#fireTimer();
      else await this.serve(Infinity, this.open.at(-1));
    }
  }

  async untilQuiet(): Promise<void> {
    for (let idle = 0, turns = 0; idle < IDLE_TURNS; turns++) {
      assert.ok(turns < 1_000, "the activity never ends");
      const { activity } = this;
      await nextTurn();
      idle = activity === this.activity ? idle + 1 : 0;
    }
    assert.deepEqual(this.#violations, []);
  }

  /** Takes one random step: a request runs, is answered or meets a fault, or a timer fires. */
  step(random: Random, faultRate: number): void {
    if (this.#delayed.length > 0 && random.chance(0.1)) {
      this.run(this.#delayed.splice(random.integer(this.#delayed.length), 1)[0]);
    }
    if (this.open.length === 0 || random.chance(0.2)) return this.#fireTimer();
    const submitted = random.pick(this.open);
    if (random.chance(faultRate)) this.#answer(this.#drawFault(random, submitted), submitted);
    else if (submitted.outcome !== undefined) this.#answer(submitted.outcome, submitted);
    else this.run(submitted, random.chance(0.4) ? random.between(1, 3) : Infinity);
  }

  /** Returns the time of the write with this argument, or -1. No write may have acted twice. */
  timeOf(key: Key, argument: string): number {
    const isIt = (write: AppliedWrite): boolean => write.argument === argument && write.key === key;
    const time = this.writes.findIndex(isIt);
    assert.equal(this.writes.findLastIndex(isIt), time, `${key} ${argument} has acted twice`);
    return time;
  }

  /** Returns the time of the write that gave the key this value, and that of the next one. */
  spanOf(key: Key, value: unknown): readonly [from: number, to: number] {
    const from = this.writes.findIndex((write) => write.key === key && write.value === value);
    assert.ok(from >= 0 || value === null, `${key} has never had the value ${String(value)}`);
    const to = this.writes.findIndex((write, time) => time > from && write.key === key);
    return [from, to < 0 ? Infinity : to];
  }

  #answer(outcome: CallOutcome, submitted: Submitted): void {
    assert.ok(this.open.includes(submitted), "the request is not open");
    this.open.splice(this.open.indexOf(submitted), 1);
    const { request } = submitted;
    if (request.isShared && (outcome.kind !== "failed" || wouldWait(request, outcome))) {
      const reached = outcome.kind === "failed" ? 0 : 1 + laterOutcomesOf(outcome).length;
      const stopper = sendersAndKeysOf(submitted)[reached];
      if (stopper !== undefined) this.#stoppers.add(stopper);
    }
    submitted.settle(outcome);
  }

  #fireTimer(): void {
    const timer = this.#timers.shift();
    this.#now = Math.max(this.#now, timer?.dueAt ?? 0);
    timer?.action();
  }

  #drawFault(random: Random, submitted: Submitted): CallFailure {
    const { call } = submitted.request;
    const endsRetries = random.chance(0.35);
    if (submitted.outcome !== undefined || random.chance(0.4)) {
      if (submitted.outcome === undefined) this.#delayed.push(submitted);
      return endsRetries ? random.pick([settled, lasting])(UNKNOWN) : UNKNOWN;
    }
    if (call !== undefined && random.chance(0.15)) {
      return failed("STALE_CALL", "wrong time", { needed: this.wallMs(), got: this.wallMs() });
    }
    const brief = failed(random.pick(REFUSALS), "refused");
    const refusal = endsRetries ? lasting(brief) : brief;
    if (call?.isResent !== true || this.#replies.has(call.nonce) || random.chance(0.5)) {
      return refusal;
    }
    this.#replies.set(call.nonce, settled(refusal));
    return settled(refusal);
  }

  #checkRequest(submitted: Submitted): void {
    const { call, key, later, operation, isShared } = submitted.request;
    const report = (rule: string): void => void this.#violations.push(`${rule}: ${submitted.text}`);
    const first = call && this.#calls.get(call.nonce);
    if (call !== undefined && first === undefined) this.#calls.set(call.nonce, submitted);
    if (call !== undefined && call.isResent !== (first !== undefined)) report("rule R1 or R4");
    if (first !== undefined && first.text !== submitted.text) report("rule R1");
    if (first !== undefined && first.request.call!.timeMs !== call!.timeMs) report("rule R1");
    for (const command of later) {
      if (bucketOf(command.key) !== bucketOf(key)) report("rule R6");
      if (isReadOnly(operation) && !isReadOnly(command.operation)) report("rule R6");
      if (isShared && command.operation !== operation) report("rule R19");
    }
    if (isShared && operation !== "get" && operation !== "put") report("rule R19");
    if (isShared && this.#nodeCount === 1) report("rule R21");
    for (const each of sendersAndKeysOf(submitted)) {
      if (this.#stoppers.delete(each) && isShared) report("rule R20");
    }
  }

  #runAll(request: ClientRequest, count: number): Outcome {
    const { catalogue, partitioner } = this.#layout;
    const mustWait = ({ key }: ClientRequest): boolean =>
      request.isShared && this.busyKeys.has(key);
    if (mustWait(request)) return WOULD_WAIT;
    const first = this.#runCommand(request);
    if (first.kind === "failed" || !catalogue.rulesOf(request.key).isLinearizable) return first;
    const later: Outcome[] = [];
    for (const command of request.later.slice(0, count - 1)) {
      if (partitioner.of(command.key) !== partitioner.of(request.key) || mustWait(command)) break;
      later.push(this.#runCommand(command));
    }
    return { ...first, later };
  }

  #runCommand(request: ClientRequest): Outcome {
    const { key } = request;
    const [name, , argument = ""] = wordsOf(request);
    const old = this.#values.get(key) ?? null;
    if (name === "get" && old === null) return { kind: "not-found", ...SUCCESS };
    if (name === "get") {
      return {
        kind: "found",
        siblings: [{ value: binaryToBytes(old!), writtenMs: 1 }],
        ...SUCCESS,
      };
    }
    if (key.endsWith(LIST_SUFFIX)) return failed("WRONG_TYPE", "the key is a list");
    const reply = this.#apply(name!, key, argument);
    if (name === "del") return { kind: "deleted", existed: old !== null, ...SUCCESS };
    if (request.operation !== "mutate") return { kind: "stored", ...SUCCESS };
    const { command } = request.body;
    return { kind: "reply", command, reply, events: [], existed: old !== null, ...SUCCESS };
  }

  /** A `script` appends its argument and returns the value, and a `script_ro` only returns it. */
  #apply(name: string, key: Key, argument: string): RespReply {
    const old = this.#values.get(key) ?? null;
    if (/^(m?get|script_ro)$/.test(name)) return old === null ? null : binaryToBytes(old);
    assert.match(name, /^(m?set|del|append|setbit|script)$/, "the model lacks this command");
    const value = name === "del" ? null : name.endsWith("set") ? argument : (old ?? "") + argument;
    this.#values.set(key, value);
    this.writes.push({ key, argument, value });
    if (name === "script") return binaryToBytes(value!);
    return name.endsWith("set") ? "OK" : (value?.length ?? 0);
  }

  #runPrograms(request: ClientRequest, count: number): Outcome {
    const { programs, sources } = batchOf(request);
    for (const [sha] of sources) this.#scripts.add(sha);
    const calls = programs.slice(0, count).map(({ commands }) => commands.map(programCallOf));
    const fullKey = (key: string): Key => keyOf(bucketOf(request.key), key);
    for (const { sha, steps } of calls.flat()) {
      if (sha !== undefined && !this.#scripts.has(sha)) return ended({ status: "needs-sources" });
      for (const [key, argument] of steps) {
        const isTogether = this.#layout.partitioner.areTogether(request.key, fullKey(key));
        if (!isTogether) return ended({ status: "aborted", error: CROSS_SLOT });
        if (argument.startsWith(ABORTS)) return ended({ status: "aborted", error: "ABORTED now" });
      }
    }
    const results = calls.map((own) => {
      const writtenKeys: Key[] = [];
      const replies = own.map(({ name, steps }) => {
        const all = steps.map(([key, argument]) => this.#apply(name, fullKey(key), argument));
        for (const [key, argument] of steps) if (argument !== "") writtenKeys.push(fullKey(key));
        return name === "mget" || name.startsWith("script") ? all : all[0]!;
      });
      return { replies, messages: [], writtenKeys };
    });
    return ended({ status: "done", results });
  }
}

/** Returns the outcome of a transaction. */
export function ended(result: ProgramBatchResult): Outcome {
  return { kind: "result", result: completed(encodeResults(result)), ...SUCCESS };
}

export function batchOf({ value }: ClientRequest): ProgramBatch {
  return completed(decodePrograms(value))!;
}

function sendersAndKeysOf({ request, client }: Submitted): readonly string[] {
  return [request, ...request.later].map(({ key }, at) => {
    const sender = at === 0 ? client : client?.senderOfLater?.(at - 1);
    return `${sender?.address} ${key}`;
  });
}

function completed<Result>(task: Task<Result>): Result {
  for (;;) {
    const step = task.next();
    if (step.done === true) return step.value;
  }
}

function layoutOf(
  epoch: number,
  buckets: Readonly<Record<string, BucketSettings>>,
  nodeCount: number,
): Layout {
  const entries = Object.entries(buckets).filter(([, each]) => Object.keys(each).length > 0);
  return new Layout({
    epoch,
    clusterId: "model",
    strategy: "by-hand",
    replicas: 1,
    partitionCount: 16,
    nodes: Array.from({ length: nodeCount }, (_, at) => {
      return { id: nodeId(`n${at + 1}`), address: `127.0.0.1:${7411 + at}`, weight: 1, zone: "" };
    }),
    ownerIndexes: new Uint16Array(16),
    catalogue: new Catalogue(entries.toSorted(([one], [other]) => (one < other ? -1 : 1))),
  });
}

interface ProgramCall {
  readonly name: string;
  readonly sha?: string;
  readonly steps: readonly (readonly [key: string, argument: string])[];
}

function programCallOf(args: readonly Uint8Array[]): ProgramCall {
  const [command, ...rest] = args.map((arg) => bytesToBinary(arg));
  const name = command!.toLowerCase().replace("evalsha", "script");
  if (name === "mget") return { name, steps: rest.map((key) => [key, ""]) };
  if (name.startsWith("script")) {
    const end = 2 + Number(rest[1]);
    return { name, sha: rest[0]!, steps: rest.slice(2, end).map((key) => [key, rest[end] ?? ""]) };
  }
  const pairs = name === "mset" ? rest.length / 2 : 1;
  const steps = Array.from({ length: pairs }, (_, at) => {
    return [rest[2 * at]!, rest[2 * at + 1] ?? ""] as const;
  });
  // `MSET` writes a repeated key once.
  return { name, steps: [...new Map(steps)] };
}

function wordsOf(request: ClientRequest): readonly string[] {
  const { operation, value } = request;
  const key = userKeyOf(request.key);
  if (operation === "put") return ["set", key, bytesToBinary(value)];
  if (request.operation !== "mutate") return [operation === "delete" ? "del" : operation, key];
  const operands = request.body.input as readonly Uint8Array[];
  return [request.body.command.name, key, ...operands.map((each) => bytesToBinary(each))];
}

function textOf(request: ClientRequest): string {
  if (request.operation !== "transaction") {
    return [request, ...request.later].map((each) => wordsOf(each).join(" ")).join(", ");
  }
  const callText = ({ name, steps }: ProgramCall): string =>
    [name, ...steps.flat().filter((word) => word !== "")].join(" ");
  const { programs } = batchOf(request);
  return programs
    .map(({ commands }) => `[${commands.map(programCallOf).map(callText).join(", ")}]`)
    .join(" ");
}
