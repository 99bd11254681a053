/** A simulated Kademlia overlay under the user's control. */
import { hash32OfString } from "../../core/base/hashes/hash.ts";
import { sharedBits } from "../../core/kademlia/distance.ts";
import { type OverlayId, overlayIdOfRecord } from "../../core/kademlia/overlay-id.ts";
import { Trace } from "../cluster/trace.ts";
import {
  OverlayCluster,
  type OverlayMessage,
  type OverlayProcess,
} from "../subsystems/overlay-cluster.ts";
import { type PlaygroundAction, PlaygroundError } from "./actions.ts";
import { Activity, PLAYGROUND_NETWORK } from "./activity.ts";
import { counted } from "./narration.ts";
import type { LookupSnapshot, OverlayPoint, OverlaySnapshot } from "./snapshot.ts";
import type { World } from "./world.ts";

const NODE_COUNT = 40;
/** With the default k of 20, every node would know almost all others and need only one hop. */
const CONFIG = { bucketSize: 2, lookupConcurrency: 1 };

export class OverlayWorld implements World {
  readonly nodes: readonly string[];
  readonly activity: Activity = new Activity(() => this.#cluster.now);
  readonly #cluster: OverlayCluster;
  readonly #trace = new Trace();
  #lookup: { readonly target: OverlayId; state: LookupSnapshot } | undefined = undefined;

  constructor(seed: number) {
    const network = PLAYGROUND_NETWORK;
    this.#cluster = new OverlayCluster({ seed, count: NODE_COUNT, config: CONFIG, network });
    this.nodes = this.#cluster.processes.map(nameOf);
    this.#cluster.onMessage = (from, message, to) => {
      if (to !== undefined) this.#onSend(from, to, message);
    };
    this.#cluster.onDeliver = (to, message) => this.activity.onReceive(message, nameOf(to));
    this.#cluster.startWarm();
  }

  get traceHash(): string {
    return this.#trace.hash;
  }

  runFor(ms: number): void {
    this.#cluster.runFor(ms);
  }

  apply(action: PlaygroundAction): void {
    if (action.kind !== "lookup" && action.kind !== "crash" && action.kind !== "restart") {
      throw new PlaygroundError(`An overlay does not support the action ${action.kind}.`);
    }
    const process = this.#cluster.processes[this.nodes.indexOf(action.node)]!;
    if (action.kind === "lookup") return this.#startLookup(process, action.key);
    if (process.isUp === (action.kind === "restart")) return;
    this.#cluster[action.kind](process);
    this.activity.write("fault", `${action.node} ${process.isUp ? "restarts" : "crashes"}.`);
  }

  snapshot(): OverlaySnapshot {
    const nodes = this.#cluster.processes
      .map((each) => ({ id: nameOf(each), isUp: each.isUp, ...pointOf(each.contact.id) }))
      .toSorted((left, right) => left.position - right.position);
    return { kind: "overlay", nodes, lookup: this.#lookup?.state };
  }

  #startLookup(process: OverlayProcess, key: string): void {
    const node = nameOf(process);
    if (!process.isUp) throw new PlaygroundError(`${node} is down. Restart it first.`);
    const target = overlayIdOfRecord(key);
    const state: LookupSnapshot = {
      node,
      key,
      target: pointOf(target),
      queried: [],
      result: undefined,
    };
    const lookup = { target, state };
    this.#lookup = lookup;
    this.#cluster.run(process, (overlay, now) => {
      overlay.lookup(now, { kind: "find-node", target }, CONFIG.bucketSize, (_, found) => {
        const closest = found.closest.map(({ id }) =>
          nameOf(this.#cluster.processes.find(({ contact }) => contact.id === id)!),
        );
        const hops = found.queried.find(({ contact }) => contact === found.closest[0])?.hop ?? 0;
        lookup.state = { ...lookup.state, result: { closest, hops } };
        this.activity.write("request", `${node} has found ${closest.join(" and ") || "no node"}.`);
      });
    });
  }

  #onSend(sender: OverlayProcess, receiver: OverlayProcess, message: OverlayMessage): void {
    const [from, to] = [nameOf(sender), nameOf(receiver)];
    const { body } = message;
    const { kind } = body;
    this.#trace.word(hash32OfString(`${this.#cluster.now} ${from} ${to} ${kind}`, message.id));
    const topic = kind === "ping" || kind === "pong" ? "gossip" : "request";
    this.activity.onSend(message, { from, to, kind, topic, isLost: !receiver.isUp });
    const lookup = this.#lookup;
    if (body.kind !== "find-node" || lookup?.state.node !== from) return;
    if (body.target !== lookup.target) return;
    if (lookup.state.queried.some(({ node }) => node === to)) return;
    const query = { node: to, sharedBits: sharedBits(lookup.target, receiver.contact.id) };
    lookup.state = { ...lookup.state, queried: [...lookup.state.queried, query] };
    const bits = counted(query.sharedBits, "leading bit");
    this.activity.write("request", `${from} queries ${to}, which shares ${bits} with the key.`);
  }
}

function nameOf({ index }: OverlayProcess): string {
  return `n${index + 1}`;
}

function pointOf(id: OverlayId): OverlayPoint {
  const prefix = (id.charCodeAt(0) << 8) | id.charCodeAt(1);
  return { bits: prefix.toString(2).padStart(16, "0"), position: prefix / 0x1_0000 };
}
