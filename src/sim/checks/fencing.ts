/**
 * S14: nobody is two at once, and nobody goes back to an older ring.
 *
 *     boots      a node that has met a boot of a peer talks to no older one of it: not to a clone,
 *                not to a copy that was put back, not to a process that is late to die
 *     layouts    a node's layout only gets younger, what it tells others of it included; nodes with
 *                the same epoch have the same layout
 *
 * Where it holds: what a node believes of a peer, from its start to its end, since it learns that
 * anew. What a peer tells of layouts, within one of its boots: a disk may be put back.
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { Message } from "../../core/node/messages.ts";
import type { Hello } from "../../core/protocol/messages.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import { BaseChecker } from "./base-checker.ts";

export function fencing(run: RunView): Checker {
  return new FencingChecker(run);
}

class FencingChecker extends BaseChecker {
  readonly id = "S14";
  readonly rule = "nobody believes two boots of one node, and layouts only get younger";
  /** By who believes it, then by peer: the youngest boot. */
  readonly #knownGenerations: Map<NodeId, Map<NodeId, number>> = new Map();
  /** By who was told, then by who told it: the last layout. */
  readonly #lastHellos: Map<NodeId, Map<NodeId, Hello>> = new Map();
  /** By who has adopted one. */
  readonly #adopted: Map<NodeId, number> = new Map();
  /** Of each epoch that was seen, and where. */
  readonly #layouts: Map<number, { readonly node: NodeId; readonly fingerprint: string }> =
    new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onEvent: (node, event) => this.#onEvent(node, event),
      onReceive: (from, to, message) => this.#onReceive(from, to, message),
      onCrash: (node) => this.#onProcessEnd(node),
      onRestart: (node) => this.#onProcessEnd(node),
    });
  }

  #onEvent(node: NodeId, event: CoreEvent): void {
    if (event.kind === "layout-adopted") {
      const before = this.#adopted.get(node) ?? 0;
      this.#adopted.set(node, event.epoch);
      if (event.epoch > before) return;
      this.violations.push(`${node} went from the layout of epoch ${before} to ${event.epoch}`);
    }
    if (event.kind !== "peer-connected") return;
    const { peer, generation } = event;
    const boots = innerMap(this.#knownGenerations, node);
    const known = boots.get(peer) ?? 0;
    this.checked++;
    boots.set(peer, Math.max(known, generation));
    if (generation >= known) return;
    this.violations.push(`${node} talks to boot ${generation} of ${peer}, and has met ${known}`);
  }

  #onReceive(from: NodeId, to: NodeId, message: Message): void {
    if (message.kind === "hello") {
      const lastHellos = innerMap(this.#lastHellos, to);
      const before = lastHellos.get(from);
      lastHellos.set(from, message);
      const { generation, layoutEpoch } = message;
      if (before?.generation !== generation || layoutEpoch >= before.layoutEpoch) return;
      const epochs = `${before.layoutEpoch}, then of ${layoutEpoch}`;
      this.violations.push(`${from} told ${to} of layout ${epochs}`);
    }
    if (message.kind !== "layout-response") return;
    const { epoch } = message.layout;
    const fingerprint = message.layout.fingerprint();
    const known = this.#layouts.get(epoch);
    if (known === undefined) this.#layouts.set(epoch, { node: from, fingerprint });
    else if (known.fingerprint !== fingerprint) {
      this.violations.push(`${from} and ${known.node} have different layouts of epoch ${epoch}`);
    }
  }

  /** Who starts anew has met nobody, and may have been set back with its disk. */
  #onProcessEnd(node: NodeId): void {
    this.#knownGenerations.delete(node);
    this.#lastHellos.delete(node);
    this.#adopted.delete(node);
    for (const lastHellos of this.#lastHellos.values()) lastHellos.delete(node);
  }
}

function innerMap<Inner>(outer: Map<NodeId, Map<NodeId, Inner>>, node: NodeId): Map<NodeId, Inner> {
  let inner = outer.get(node);
  if (inner === undefined) {
    inner = new Map();
    outer.set(node, inner);
  }
  return inner;
}
