/**
 * Checker `fencing`: older boots are fenced off, and layout epochs never go back.
 *
 *     boots      after a node has connected to one boot of a peer, it accepts no older one, such as
 *                a clone, a restored copy or a process that is slow to exit
 *     layouts    the layout epoch that a node uses and announces never decreases, and nodes with
 *                the same epoch have the same layout
 *
 * Applies within one boot of each node: a restarted node learns about its peers again, and a
 * restored disk may hold an older layout.
 */
import type { NodeId } from "#src/core/model/node-id.ts";
import type { CoreEvent } from "#src/core/node/events.ts";
import type { Message } from "#src/core/node/messages.ts";
import type { Hello } from "#src/core/protocol/messages.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";

export function fencing(run: RunView): Checker {
  return new FencingChecker(run);
}

class FencingChecker extends BaseChecker {
  readonly id = "fencing";
  readonly rule = "no node accepts an older boot of a peer, and layout epochs never decrease";
  /** The newest generation seen, by observing node and then by peer. */
  readonly #knownGenerations: Map<NodeId, Map<NodeId, number>> = new Map();
  /** The last hello, by receiver and then by sender. */
  readonly #lastHellos: Map<NodeId, Map<NodeId, Hello>> = new Map();
  /** The number of boots by node and generation. A restored disk can repeat a generation. */
  readonly #bootCounts: Map<string, number> = new Map();
  /** The last layout epoch that each node adopted. */
  readonly #adopted: Map<NodeId, number> = new Map();
  /** The fingerprint of each layout epoch and the first node that sent it. */
  readonly #layouts: Map<number, { readonly node: NodeId; readonly fingerprint: string }> =
    new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onEvent: (node, event) => this.#onEvent(node, event),
      onReceive: (from, to, message) => this.#onReceive(from, to, message),
      onBoot: (node, { generation }) => {
        const boot = `${node} ${generation}`;
        this.#bootCounts.set(boot, (this.#bootCounts.get(boot) ?? 0) + 1);
      },
      onCrash: (node) => this.#onProcessEnd(node),
      onRestart: (node) => this.#onProcessEnd(node),
    });
  }

  #onEvent(node: NodeId, event: CoreEvent): void {
    if (event.kind === "layout-adopted") {
      const before = this.#adopted.get(node) ?? 0;
      this.#adopted.set(node, event.epoch);
      if (event.epoch > before) return;
      this.violations.push(`${node} went from layout epoch ${before} to ${event.epoch}`);
    }
    if (event.kind !== "peer-connected") return;
    const { peer, generation } = event;
    const boots = innerMap(this.#knownGenerations, node);
    const known = boots.get(peer) ?? 0;
    this.checked++;
    boots.set(peer, Math.max(known, generation));
    if (generation >= known) return;
    this.violations.push(`${node} connected to boot ${generation} of ${peer} after boot ${known}`);
  }

  #onReceive(from: NodeId, to: NodeId, message: Message): void {
    if (message.kind === "hello") {
      const lastHellos = innerMap(this.#lastHellos, to);
      const before = lastHellos.get(from);
      lastHellos.set(from, message);
      const { generation, layoutEpoch } = message;
      if (before?.generation !== generation || layoutEpoch >= before.layoutEpoch) return;
      // The earlier hello may have been a late one from another boot.
      if ((this.#bootCounts.get(`${from} ${generation}`) ?? 0) > 1) return;
      const epochs = `${before.layoutEpoch}, then ${layoutEpoch}`;
      this.violations.push(`${from} sent ${to} layout epoch ${epochs}`);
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

  /** A restarted node remembers no peers, and its disk may have been restored to an older state. */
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
