/** A simulated cluster under the user's control. All keys are in a bucket that keeps siblings. */
import { utf8Decode } from "../../core/base/utf8.ts";
import type { Actor } from "../../core/model/causality/actor.ts";
import { CausalRecord } from "../../core/model/causality/record.ts";
import { siblingsOf } from "../../core/model/causality/register.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { Message } from "../../core/node/messages.ts";
import type { StreamMessage } from "../../core/stream/messages.ts";
import type { Level } from "../../core/protocol/requests.ts";
import { decodeHintRow } from "../../core/dynamo/handoff/hint-row.ts";
import { decodeRow } from "../../core/storage/row.ts";
import type { ClientOperation } from "../cluster/client-operation.ts";
import type { Partition } from "../cluster/network.ts";
import type { SimulationOptions } from "../cluster/settings.ts";
import { Simulation } from "../cluster/simulation.ts";
import { type PlaygroundAction, PlaygroundError } from "./actions.ts";
import { Activity, PLAYGROUND_NETWORK } from "./activity.ts";
import { MerkleObserver } from "./merkle-observer.ts";
import { classify, describeEvent, describeRequest, nameOf, STREAM_TOPICS } from "./narration.ts";
import type { KeyCopy, NodeSnapshot, RingSnapshot, Topic } from "./snapshot.ts";
import type { World } from "./world.ts";

type RequestAction = Extract<PlaygroundAction, { readonly client: string }>;

/** The cluster runs for this long before the session starts, so that startup traffic has ended. */
const WARM_UP_MS = 10_000;
const REQUESTS_SHOWN = 4;

export class RingWorld implements World {
  readonly nodes: readonly string[];
  readonly activity: Activity = new Activity(() => this.#sim.now - WARM_UP_MS);
  readonly #sim: Simulation;
  readonly #streamTopics: Map<number, Topic> = new Map();
  readonly #merkle = new MerkleObserver();
  /** Keyed by the two node names in sorted order. */
  readonly #cuts: Map<string, Partition> = new Map();
  readonly #peers: Map<string, Map<string, string>> = new Map();
  /** The node behind each actor ID. */
  readonly #actors: Map<string, string> = new Map();
  /** The last context that each client has received for each key. */
  readonly #contexts: Map<string, Uint8Array> = new Map();
  readonly #requests: ClientOperation[] = [];
  #quorum: { readonly r: Level; readonly w: Level };

  constructor(options: SimulationOptions) {
    this.#sim = new Simulation({
      ...options,
      network: { ...PLAYGROUND_NETWORK, inOrder: true },
      connections: { timeoutMs: 2_000 },
      // The default delay of a speculative read is shorter than a round trip on this network.
      config: { speculativeReadDelayMs: 200, hedgeRatio: 0, ...options.config },
    });
    this.nodes = this.#sim.nodes;
    for (const node of this.nodes) this.#peers.set(node, new Map());
    const { regions, replicas } = this.#sim.settings;
    const level = regions.length > 0 ? "local-quorum" : Math.floor(replicas / 2) + 1;
    this.#quorum = { r: level, w: level };
    this.#sim.observe({
      onSend: (from, to, message) => this.#onSend(from, to, message),
      onReceive: (_from, to, message) => this.activity.onReceive(message, to),
      onEvent: (node, event) => this.#onEvent(node, event),
      onCrash: (node) => this.#peers.get(node)!.clear(),
    });
    this.#sim.runFor(WARM_UP_MS);
    this.activity.log.length = 0;
  }

  get traceHash(): string {
    return this.#sim.traceHash;
  }

  runFor(ms: number): void {
    this.#sim.runFor(ms);
  }

  apply(action: PlaygroundAction): void {
    switch (action.kind) {
      case "put":
      case "get":
      case "delete":
        return this.#request(action);
      case "quorum":
        this.#quorum = { r: action.r, w: action.w };
        return;
      case "cut":
        this.#cut(action.node, action.peer);
        return this.#log(`The link between ${action.node} and ${action.peer} is cut.`);
      case "isolate":
        for (const peer of this.nodes) this.#cut(action.node, peer);
        return this.#log(`All links of ${action.node} are cut.`);
      case "heal":
        this.#cuts.get(linkName(action.node, action.peer))?.heal();
        this.#cuts.delete(linkName(action.node, action.peer));
        return this.#log(`The link between ${action.node} and ${action.peer} is healed.`);
      case "heal-all":
        this.#sim.network.heal();
        this.#cuts.clear();
        return this.#log("All links are healed.");
      case "crash":
        if (this.#sim.node(action.node).isDown) return;
        this.#sim.node(action.node).crash({ silent: true });
        return this.#log(`${action.node} crashes.`);
      case "restart":
        if (!this.#sim.node(action.node).isDown) return;
        this.#sim.node(action.node).restart();
        return this.#log(`${action.node} restarts with the data on its disk.`);
      case "join":
        return this.#join(action.node);
      default:
        throw new PlaygroundError(`A cluster does not support the action ${action.kind}.`);
    }
  }

  snapshot(): RingSnapshot {
    const sim = this.#sim;
    const { layout } = sim;
    const owners = Array.from({ length: layout.partitionCount }, (_, at) => layout.owners(at));
    return {
      kind: "ring",
      nodes: sim.nodes.map((node) => this.#snapshotOf(node)),
      cuts: [...this.#cuts.keys()].map((name) => name.split(" ") as [string, string]),
      owners,
      moving: [...owners.keys()].filter((at) =>
        layout.nextOwners(at).some((node) => !owners[at]!.includes(node)),
      ),
      isChanging: layout.change !== undefined,
      keys: sim.keys.map((key) => ({
        name: nameOf(key),
        partition: layout.partitioner.of(key),
        replicas: sim.replicas(key),
        isConverged: sim.isConverged(key),
      })),
      requests: this.#requests.map(describeRequest),
      ...this.#quorum,
      merkle: this.#merkle.latest,
    };
  }

  #request(action: RequestAction): void {
    const { client: name, node, key } = action;
    const client = this.#sim.client(name, { node, bucket: "siblings", ...this.#quorum });
    const contextKey = `${name}\n${key}`;
    const context = this.#contexts.get(contextKey);
    const options = context === undefined ? {} : { context };
    let operation: ClientOperation;
    if (action.kind === "put") operation = client.put(key, action.value, options);
    else operation = action.kind === "get" ? client.get(key) : client.delete(key, options);
    const onDone = (): void => {
      if (operation.entry.status === "ok") this.#contexts.set(contextKey, operation.context);
      const { text, result } = describeRequest(operation);
      this.activity.write("request", `${name}: ${text} → ${result}`);
    };
    if (operation.isDone) onDone();
    else operation.onDone = onDone;
    this.#requests.push(operation);
    if (this.#requests.length > REQUESTS_SHOWN) this.#requests.shift();
  }

  #cut(node: string, peer: string): void {
    const name = linkName(node, peer);
    if (node === peer || this.#cuts.has(name)) return;
    this.#cuts.set(name, this.#sim.network.partition([node], [peer]));
  }

  #join(node: string): void {
    const sim = this.#sim;
    const proposer = sim.members.find((member) => sim.isUp(member));
    if (sim.members.includes(node as NodeId)) throw new PlaygroundError(`${node} is a member.`);
    if (proposer === undefined) throw new PlaygroundError("Restart a member first.");
    this.activity.write("transfer", `${proposer} proposes a layout that includes ${node}.`);
    sim.changeMembers([...sim.members, node], proposer, ({ kind }) => {
      const text = kind === "agreed" ? "have agreed on" : "have not agreed on";
      this.activity.write("transfer", `The voters ${text} the layout.`);
    });
  }

  #log(text: string): void {
    this.activity.write("fault", text);
  }

  #onSend(from: NodeId, to: NodeId, message: Message): void {
    const isLost = this.#cuts.has(linkName(from, to)) || !this.#sim.isUp(to);
    const labels = classify(message);
    if (message.kind === "stream") labels.topic = this.#topicOf(message.payload);
    this.activity.onSend(message, { from, to, isLost, ...labels });
    if (message.kind !== "anti-entropy" && message.kind !== "stream") return;
    if (labels.topic === "anti-entropy") this.#merkle.onSend(from, to, message.payload);
  }

  /** Only the first messages of a stream name its subject. */
  #topicOf(message: StreamMessage): Topic {
    if (message.kind === "stream-offer") return STREAM_TOPICS[message.subjectKind];
    if (message.kind === "stream-open") {
      this.#streamTopics.set(message.id, STREAM_TOPICS[message.subjectKind]);
    }
    return this.#streamTopics.get(message.id) ?? "transfer";
  }

  #onEvent(node: NodeId, event: CoreEvent): void {
    this.activity.count(event.kind);
    if (event.kind === "anti-entropy-finished") this.activity.count("keys-moved", event.keysMoved);
    if (event.kind === "dot-minted") this.#actors.set(`${event.high} ${event.low}`, node);
    if (event.kind === "member-changed") this.#peers.get(node)!.set(event.member, event.state);
    const line = describeEvent(node, event);
    if (line !== undefined) this.activity.write(...line);
  }

  #snapshotOf(id: NodeId): NodeSnapshot {
    const sim = this.#sim;
    const { isUp, rows, hints } = sim.node(id);
    return {
      id,
      region: sim.layout.regionOf(id),
      isUp,
      isMember: sim.members.includes(id),
      copies: new Map(rows.map(({ key, row }) => [nameOf(key), this.#copyOf(row)])),
      hints: hints.map((key) => ({
        key: nameOf(key),
        targets: decodeHintRow(sim.hint(id, key) as Uint8Array)!.targets,
      })),
      peers: new Map(this.#peers.get(id)),
    };
  }

  #copyOf(row: Uint8Array): KeyCopy {
    const { context, dots } = decodeRow(row)!.record;
    const label = ({ high, low, n }: Actor & { n: number }): string =>
      `${this.#actors.get(`${high} ${low}`)}:${n}`;
    return {
      values: dots.map((dot) => ({
        text: utf8Decode(siblingsOf(new CausalRecord(context, [dot]), 0)[0]!.value) ?? "",
        dot: label(dot),
      })),
      vector: context.map((entry) => label({ ...entry, n: entry.ahead.at(-1) ?? entry.n })),
    };
  }
}

function linkName(node: string, peer: string): string {
  return node < peer ? `${node} ${peer}` : `${peer} ${node}`;
}
