/**
 * A `callCluster` for the scenarios of transactions across partitions.
 *
 *     const { low, high, commit, holdSteps, holdsOf, read, settle } = transactionCluster();
 *     const finishes = holdSteps("apply");
 *     commit([put(low.key, "1"), put(high.key, "1")]).result;   // "result"
 *     holdsOf(low).length;                                      // 1
 *     finishes.release();
 *     read(low.key);                                            // "1"
 *     settle();
 *
 * A step is a message only if its sender does not lead its scope. Tests see only those.
 */
import assert from "node:assert/strict";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import { readLog } from "#src/core/commit-log/log-store.ts";
import type { LogMessage } from "#src/core/commit-log/messages.ts";
import { siblingsOf } from "#src/core/model/causality/register.ts";
import { ABSENT_VERSION } from "#src/core/model/crdt/key-version.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { scopeOf } from "#src/core/model/ring/scope.ts";
import { SLOT_COUNT } from "#src/core/model/ring/slot.ts";
import type { Message } from "#src/core/node/messages.ts";
import {
  type AtomicBatch,
  type AtomicCheck,
  type AtomicItem,
  batchKeysOf,
  commandItem,
} from "#src/core/protocol/atomic-batch.ts";
import { homeKeyOf } from "#src/core/protocol/batch-parts.ts";
import type { PeerStep, ScopeHold } from "#src/core/protocol/cross-partition.ts";
import { forwardRequest, forwardResponse } from "#src/core/protocol/messages.ts";
import type { Failed } from "#src/core/protocol/outcomes.ts";
import { clientRequest, stepOf } from "#src/core/protocol/requests.ts";
import {
  type Decision,
  decisionKeyOf,
  decodeDecision,
  decodeIntent,
  type Intent,
  intentKeyOf,
} from "#src/core/protocol/transaction-rows.ts";
import { LOG_PARTITION } from "#src/core/storage/engine.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import { Network } from "#src/sim/cluster/network.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import type { Simulation } from "#src/sim/cluster/simulation.ts";
import { recordOf } from "../simulator/checks/storage/stored-records.ts";
import {
  type CallCluster,
  callCluster,
  type OpenRequest,
  type RequestFields,
  resultIn,
} from "./log-calls.ts";
import { type HeldMessages, ROUNDS_MS } from "./log-cluster.ts";
import { valueOf } from "./one-member.ts";

export const BUCKET = "linearizable";
/** Long enough for a transaction with elections in all its logs. No participant asks that early. */
export const COMMIT_MS = 60;
/** Long enough for a participant to ask for a decision, and to finish. */
export const ASKED_MS = 320;

/** A slot or a group, and the tuple keys in it that share their first part. */
export interface TestScope {
  readonly scope: number;
  readonly partition: number;
  /** The replica that leads the log while no node has failed, and the next one. */
  readonly leader: NodeId;
  readonly follower: NodeId;
  /** The first part of its keys. */
  readonly tag: string;
  /** The prefix of a range over its keys. */
  readonly prefix: Key;
  /** The same as `keyOf("a")`. */
  readonly key: Key;
  readonly keyOf: (name: string, bucket?: string) => Key;
}

/** A step that has been sent as a message. `result` is that of its response. */
export interface SentStep extends OpenRequest {
  readonly step: PeerStep;
  readonly body: AtomicBatch;
  /** Answers a step that is held, or whose response is, and runs the cluster for `ROUNDS_MS`. */
  readonly fail: (failure: Failed) => void;
}

export interface CommitOptions extends Omit<RequestFields, "body" | "operation"> {
  readonly checks?: readonly AtomicCheck[];
  readonly turn?: AtomicBatch["turn"];
  /** The node that gets the request. By default, that is the leader of its key. */
  readonly node?: string;
  readonly forMs?: number;
}

export interface TransactionCluster extends CallCluster {
  /** Slots in ascending order, each with another partition, and another leader if there is one. */
  readonly low: TestScope;
  readonly middle: TestScope;
  readonly high: TestScope;
  /** Returns the first scope of the bucket that fits. */
  readonly findScope: (fits: (scope: TestScope) => boolean, bucket?: string) => TestScope;
  /** Sends a batch with a new call ID to its home, without retries, and runs for `COMMIT_MS`. */
  readonly commit: (items: readonly AtomicItem[], options?: CommitOptions) => OpenRequest;
  /** Like `send`, to the first replica of the key that is up. An empty line is a get. */
  readonly sendTo: (key: Key, line?: string, fields?: RequestFields, forMs?: number) => OpenRequest;
  /** Runs a get to its end. Returns the value, "not-found", or the code of a failure. */
  readonly read: (key: Key) => unknown;
  /** Runs a get, and returns the check that the key still has this version. */
  readonly checkOf: (key: Key) => AtomicCheck;
  /** The steps that nodes have sent so far, including those that are held. */
  readonly steps: readonly SentStep[];
  readonly stepsOf: (kind: PeerStep["kind"]) => readonly SentStep[];
  /** Sends a step as a peer would, for example a late copy, and runs the cluster for `forMs`. */
  readonly sendStep: (step: PeerStep, part?: Partial<AtomicBatch>, forMs?: number) => SentStep;
  /** These hold the steps of a kind, or their responses. With a scope, only those that name it. */
  readonly holdSteps: (kind: PeerStep["kind"], scope?: TestScope) => HeldMessages;
  readonly holdResponses: (kind: PeerStep["kind"], scope?: TestScope) => HeldMessages;
  /** Holds messages of the scope's log: by default its entries, so that none is chosen. */
  readonly holdLog: (scope: TestScope, kind?: LogMessage["kind"]) => HeldMessages;
  /** Makes the follower, or another node, take the ballot, and runs the cluster for `ROUNDS_MS`. */
  readonly endTerm: (scope: TestScope, successor?: string) => void;
  /** These read the disk of the scope's leader, or of another node. */
  readonly holdsOf: (scope: TestScope, node?: NodeId) => readonly ScopeHold[];
  readonly intentOf: (scope: TestScope, node?: NodeId) => Intent | undefined;
  readonly decisionOf: (home: TestScope, index?: number, node?: NodeId) => Decision | undefined;
  /** Returns the value in the row of the key's first replica, or of another node. */
  readonly stored: (key: Key, node?: NodeId) => string | undefined;
  /** Runs until no log of a running node has a hold, and calls `check`. A scenario ends with it. */
  readonly settle: () => void;
}

export function put(key: Key, value: string, ttlMs = 0): AtomicItem {
  return { operation: "put", key, value: utf8Encode(value), ttlMs, context: EMPTY_BYTES };
}

export function remove(key: Key): AtomicItem {
  return { operation: "delete", key, value: EMPTY_BYTES, ttlMs: 0, context: EMPTY_BYTES };
}

/** `line` is a Redis command without its key. */
export function mutate(key: Key, line = "incr"): AtomicItem {
  const [name, ...operands] = line.split(" ");
  return commandItem(key, redisCall(name!, ...operands));
}

export function absent(key: Key): AtomicCheck {
  return { key, version: ABSENT_VERSION };
}

/** Starts three nodes, unless the options say otherwise. */
export function transactionCluster(options: Partial<SimulationOptions> = {}): TransactionCluster {
  const cluster = callCluster(options);
  const { sim, send, newCall, resultOf } = cluster;
  const sendTo: TransactionCluster["sendTo"] = (key, line = "", fields = {}, forMs = ROUNDS_MS) =>
    send(firstUp(sim, key), line, { key, ...fields }, forMs);
  const get = (key: Key): OpenRequest => {
    const open = sendTo(key, "", {}, 0);
    resultOf(open);
    return open;
  };
  const hasHolds = (node: NodeId): boolean =>
    Array.from({ length: sim.layout.partitionCount }).some(
      (_, at) => holdsIn(sim, at, node).length > 0,
    );

  return {
    ...cluster,
    ...scopesOf(sim),
    ...stepMembersOf(cluster),
    ...rowsOf(sim),
    sendTo,
    commit: (items, { checks = [], turn, node, forMs = COMMIT_MS, ...fields } = {}) => {
      const body = { checks, items, turn };
      const key = fields.key ?? homeKeyOf(sim.layout.partitioner, body);
      const request = { operation: "batch", call: newCall(), ...fields, key, body } as const;
      return send(node ?? firstUp(sim, key), "", request, forMs);
    },
    read: (key) => valueOf(get(key)),
    checkOf: (key) => {
      const outcome = get(key).outcome!;
      assert.notEqual(outcome.kind, "failed");
      return outcome.kind === "found" ? { key, version: outcome.version! } : absent(key);
    },
    holdLog: ({ partition }, kind = "log-accept") =>
      cluster.hold({ kind, where: (message) => (message as LogMessage).partition === partition }),
    endTerm: ({ partition, follower }, successor = follower) => {
      sim.node(successor).takeBallot(partition);
      sim.runFor(ROUNDS_MS);
    },
    settle: () => {
      const end = sim.now + 10_000;
      while (sim.members.some((node) => sim.isUp(node) && hasHolds(node))) {
        assert.ok(sim.now < end, "a scope stays held");
        sim.runFor(100);
      }
      cluster.check();
    },
  };
}

type Members<Name extends keyof TransactionCluster> = Pick<TransactionCluster, Name>;

function scopesOf(sim: Simulation): Members<"low" | "middle" | "high" | "findScope"> {
  const findScope: TransactionCluster["findScope"] = (fits, bucket = BUCKET) => {
    const { partitioner } = sim.layout;
    for (let number = 0; number < 4 * SLOT_COUNT; number++) {
      const tag = `t${number}`;
      const keyOf = (name: string, other = bucket): Key => tupleKeyOf(other, [tag, name]);
      const [key, prefix] = [keyOf("a"), tupleKeyOf(bucket, [tag])];
      const [leader, follower = leader] = sim.replicas(key) as [NodeId, NodeId?];
      const [scope, partition] = [scopeOf(partitioner, key), partitioner.of(key)];
      const found = { scope, partition, leader, follower, tag, prefix, key, keyOf };
      if (fits(found)) return found;
    }
    return assert.fail("no scope fits");
  };
  const chosen: TestScope[] = [];
  for (const third of [0, 1, 2]) {
    const isFree = ({ leader, partition }: TestScope): boolean =>
      chosen.every((each) => each.partition !== partition) &&
      (sim.members.length < 3 || chosen.every((each) => each.leader !== leader));
    const isInThird = ({ scope }: TestScope): boolean =>
      Math.floor((3 * scope) / SLOT_COUNT) === third;
    chosen.push(findScope((each) => isInThird(each) && isFree(each)));
  }
  const [low, middle, high] = chosen as [TestScope, TestScope, TestScope];
  return { low, middle, high, findScope };
}

function stepMembersOf(
  cluster: CallCluster,
): Members<"steps" | "stepsOf" | "sendStep" | "holdSteps" | "holdResponses"> {
  const { sim, hold } = cluster;
  const { network, nodes } = sim;
  const steps: SentStep[] = [];
  const stepsById = new Map<number, SentStep>();
  const links = new Map<number, { readonly source: number; readonly target: number }>();
  sim.observe({
    onSend: (from, to, message) => {
      if (message.kind !== "forward-request") return;
      links.set(message.request.id, { source: nodes.indexOf(from), target: nodes.indexOf(to) });
    },
  });
  const record = (message: Message | LogMessage): SentStep | undefined => {
    if (message.kind === "forward-response") return stepsById.get(message.id);
    if (message.kind !== "forward-request") return undefined;
    const { request } = message;
    const step = stepOf(request) as PeerStep | undefined;
    if (step !== undefined && !stepsById.has(request.id)) {
      const open = { outcome: undefined, result: undefined, token: undefined };
      const fail = (failure: Failed): void => {
        const { source, target } = links.get(request.id)!;
        Network.prototype.send.call(network, target, source, forwardResponse(request.id, failure));
        sim.runFor(ROUNDS_MS);
      };
      steps.push({ ...open, step, body: request.body as AtomicBatch, fail });
      stepsById.set(request.id, steps.at(-1)!);
    }
    return stepsById.get(request.id);
  };
  const observe = (message: Message | LogMessage): SentStep | undefined => {
    const sent = record(message);
    if (sent === undefined || message.kind !== "forward-response") return sent;
    const { outcome } = message;
    const token = outcome.kind === "failed" ? undefined : outcome.receipt.sequence;
    return Object.assign(sent, { outcome, result: resultIn(outcome), token });
  };
  const sendMessage = network.send.bind(network);
  network.send = (source, target, message) => {
    observe(message);
    sendMessage(source, target, message);
  };
  const holdMessagesOf = (messageKind: Message["kind"]): TransactionCluster["holdSteps"] => {
    return (kind, scope) => {
      const where = (message: Message | LogMessage): boolean => {
        const step = observe(message)?.step;
        return step?.kind === kind && step.scope === (scope ?? step).scope;
      };
      return hold({ kind: messageKind, where });
    };
  };
  return {
    steps,
    stepsOf: (kind) => steps.filter(({ step }) => step.kind === kind),
    sendStep: (step, part = {}, forMs = ROUNDS_MS) => {
      const body = { checks: [], items: [], ...part, step };
      const ownKey =
        step.kind === "ask" ? step.decisionKey : intentKeyOf(sim.layout.partitioner, step.scope);
      const key = batchKeysOf(body)[0] ?? ownKey;
      const fields = { id: steps.length + 1, key, body, forwarded: true };
      const message = forwardRequest(clientRequest({ ...fields, operation: "batch" }));
      const target = firstUp(sim, key);
      const source = nodes.findLastIndex((node) => node !== target && sim.isUp(node));
      const sent = record(message)!;
      Network.prototype.send.call(network, source, nodes.indexOf(target), message);
      if (forMs > 0) sim.runFor(forMs);
      return sent;
    },
    holdSteps: holdMessagesOf("forward-request"),
    holdResponses: holdMessagesOf("forward-response"),
  };
}

function rowsOf(sim: Simulation): Members<"holdsOf" | "intentOf" | "decisionOf" | "stored"> {
  const bytesOf = (key: Key, node: NodeId): Uint8Array | undefined =>
    siblingsOf(recordOf(sim.row(node, key))!, 0)[0]?.value;
  return {
    holdsOf: ({ scope, partition, leader }, node = leader) =>
      holdsIn(sim, partition, node).filter((each) => each.scope === scope),
    intentOf: ({ scope, leader }, node = leader) =>
      decodeIntent(bytesOf(intentKeyOf(sim.layout.partitioner, scope), node) ?? EMPTY_BYTES),
    decisionOf: ({ partition, leader }, index = 0, node = leader) => {
      const key = decisionKeyOf(sim.layout.partitioner, partition, index);
      return decodeDecision(bytesOf(key, node) ?? EMPTY_BYTES);
    },
    stored: (key, node = sim.replicas(key)[0]!) => {
      const bytes = bytesOf(key, node);
      return bytes && utf8Decode(bytes);
    },
  };
}

function holdsIn(sim: Simulation, partition: number, node: NodeId): readonly ScopeHold[] {
  const { tail } = readLog(partition, (row) => sim.storedRow(node, LOG_PARTITION, row));
  return tail?.entry.holds ?? [];
}

function firstUp(sim: Simulation, key: Key): NodeId {
  return sim.replicas(key).find((node) => sim.isUp(node))!;
}
