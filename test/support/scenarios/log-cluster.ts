/** A simulated cluster for scripted scenarios of the commit log, with all of the log's checkers. */
import assert from "node:assert/strict";
import { LOG_PARTITION } from "#src/core/storage/engine.ts";
import { type PartitionLog, readLog } from "#src/core/commit-log/log-store.ts";
import type { LogMessage } from "#src/core/commit-log/messages.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { CommandEntry, SimulatedCommand } from "#src/sim/cluster/commands.ts";
import { Network } from "#src/sim/cluster/network.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { LOG_CHECKERS } from "../simulator/checks/all.ts";

/** The key of `put` and `get`. Other keys that start with `{0}` are in the same partition. */
export const KEY = "{0}a";

/** Selects messages. Those of the commit logs count one by one, and not by their envelope. */
export interface MessageFilter {
  readonly from?: string;
  readonly to?: string;
  readonly kind?: (Message | LogMessage)["kind"];
  readonly where?: (message: Message | LogMessage) => boolean;
}

export interface HeldMessages {
  readonly messages: readonly (Message | LogMessage)[];
  /** Lets later messages pass. The held ones stay held. */
  stop(): void;
  /** Delivers the oldest held messages, or all, and runs the cluster for a few round trips. */
  deliver(count?: number): void;
  /** Calls both `stop` and `deliver`. */
  release(): void;
}

/** A command that has been sent. */
export interface OpenCommand {
  entry: CommandEntry | undefined;
}

/** Long enough for an election, a write and a read, and shorter than any timer of the log. */
export const ROUNDS_MS = 20;

export interface LogCluster {
  readonly sim: Simulation;
  readonly client: CommandClient;
  /** The row and the partition of `KEY`. */
  readonly key: Key;
  readonly partition: number;
  /** The owners of `KEY`, in the order in which they coordinate it. */
  readonly first: NodeId;
  readonly second: NodeId;
  readonly third: NodeId;
  /** These three send a command, and run the cluster until it has ended, with its retries. */
  readonly run: (node: string, command: SimulatedCommand) => CommandEntry;
  readonly put: (node: string, value: string) => CommandEntry["status"];
  readonly get: (node: string) => readonly string[] | undefined;
  /** These three send a command, and run the cluster for `ROUNDS_MS`. */
  readonly start: (node: string, command: SimulatedCommand, forMs?: number) => OpenCommand;
  readonly startPut: (node: string, value: string) => OpenCommand;
  readonly startGet: (node: string) => OpenCommand;
  /** Runs the cluster until the command has ended. */
  readonly finish: (open: OpenCommand) => CommandEntry;
  /** Makes the node take the ballot, and runs the cluster for `ROUNDS_MS`. */
  readonly lead: (node: string) => void;
  /** Returns the log that is on the node's disk. */
  readonly logOf: (node: NodeId) => PartitionLog;
  /** Holds the messages that are sent from now on, and that match one of the filters. */
  readonly hold: (...filters: readonly MessageFilter[]) => HeldMessages;
  /** Holds all messages from and to the node. Its connections stay open. */
  readonly isolate: (node: string) => HeldMessages;
  /** Fails if a checker has found a violation. A scenario ends with this. */
  readonly check: () => void;
}

/** Starts three nodes, unless the options say otherwise. */
export function logCluster(options: Partial<SimulationOptions> = {}): LogCluster {
  const sim = new Simulation({ seed: 7, nodes: 3, replicas: 3, ...options });
  const checkers = LOG_CHECKERS.map((factory) => factory(sim));
  for (const { observer } of checkers) sim.observe(observer!);
  sim.runFor(1_000);
  const client = new CommandClient(sim, "linearizable");
  const key = client.keyOf(KEY);
  const partition = sim.layout.partitioner.of(key);
  const [first, second, third] = sim.replicas(key) as readonly [NodeId, NodeId, NodeId];
  const run = (node: string, command: SimulatedCommand): CommandEntry => client.run(command, node)!;
  const start = (node: string, command: SimulatedCommand, forMs = ROUNDS_MS): OpenCommand => {
    const open: OpenCommand = { entry: undefined };
    client.send(command, node, {}, (entry) => (open.entry = entry));
    sim.runFor(forMs);
    return open;
  };
  return {
    sim,
    client,
    key,
    partition,
    first,
    second,
    third,
    run,
    start,
    put: (node, value) => run(node, { kind: "put", key: KEY, value }).status,
    get: (node) => run(node, { kind: "get", key: KEY }).reply?.values,
    startPut: (node, value) => start(node, { kind: "put", key: KEY, value }),
    startGet: (node) => start(node, { kind: "get", key: KEY }),
    finish: (open: OpenCommand): CommandEntry => {
      assert.ok(sim.runUntil(() => open.entry !== undefined, { within: 60_000 }));
      return open.entry!;
    },
    lead: (node: string): void => {
      sim.node(node).takeBallot(partition);
      sim.runFor(ROUNDS_MS);
    },
    logOf: (node: NodeId) => readLog(partition, (row) => sim.storedRow(node, LOG_PARTITION, row)),
    hold: (...filters: readonly MessageFilter[]) => holdMessages(sim, filters),
    isolate: (node: string) => holdMessages(sim, [{ from: node }, { to: node }]),
    check: () => {
      assert.deepEqual(
        checkers.flatMap((checker) => checker.finish(sim)),
        [],
      );
    },
  };
}

function holdMessages(sim: Simulation, filters: readonly MessageFilter[]): HeldMessages {
  const { network, nodes } = sim;
  const send = network.send.bind(network);
  const messages: (Message | LogMessage)[] = [];
  const deliveries: (() => void)[] = [];
  let isHolding = true;
  network.send = (source, target, sent) => {
    const [sender, receiver] = [nodes[source], nodes[target]];
    const holds = (message: Message | LogMessage, envelope: Message): boolean => {
      const isHeld = filters.some(({ from, to, kind, where }) => {
        const isLink = (from ?? sender) === sender && (to ?? receiver) === receiver;
        return isLink && (kind ?? message.kind) === message.kind && where?.(message) !== false;
      });
      if (isHeld) {
        messages.push(message);
        // No other filter holds a message that this one delivers.
        deliveries.push(() => Network.prototype.send.call(network, source, target, envelope));
      }
      return isHeld;
    };
    if (!isHolding) return send(source, target, sent);
    if (sent.kind !== "commit-log") {
      return holds(sent, sent) ? undefined : send(source, target, sent);
    }
    const others = sent.messages.filter((each) => !holds(each, { ...sent, messages: [each] }));
    if (others.length === sent.messages.length) send(source, target, sent);
    else if (others.length > 0) send(source, target, { ...sent, messages: others });
  };
  const stop = (): void => void (isHolding = false);
  const deliver = (count = Infinity): void => {
    messages.splice(0, count);
    const { options } = network;
    network.options = { ...options, inOrder: true };
    for (const delivery of deliveries.splice(0, count)) delivery();
    network.options = options;
    sim.runFor(ROUNDS_MS);
  };
  const release = (): void => {
    stop();
    deliver();
  };
  return { messages, stop, deliver, release };
}
