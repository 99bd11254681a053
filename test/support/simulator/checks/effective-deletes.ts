/**
 * Checker `effective-deletes`: under `newest`, a delete without a context removes each earlier
 * acknowledged put that a responsive node has, as a replica or in a hint. `lost-writes` checks the
 * other direction, that a delete removes no later put, and `regular-reads` checks strict quorums.
 *
 * A node is responsive if it is connected to the delete's coordinator throughout, and responds at
 * once to each read of the key. That is judged from the messages, and holds if it is never asked.
 *
 * Applies to a delete with R above one, and to the puts with its write level and region, while the
 * layout stays the same and no node loses durable rows.
 */
import type { Dot } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { DataLossTracker } from "./storage/data-loss-tracker.ts";
import { durableRecord, hintOf, recordOf, sameDot, valueOf } from "./storage/stored-records.ts";
import { isSloppy, replicasRead } from "./traffic/quorum-sizes.ts";

/** A delete with a usual timeout waits far longer than this for a response. */
const PROMPT_MS = 5;
const TIMEOUT_MS_MIN = 100;

interface OpenDelete {
  /** The acknowledged puts that each node had when the delete was called. */
  readonly held: readonly { node: NodeId; dot: Dot; put: HistoryEntry }[];
  /** The links that were not responsive at some time. */
  readonly failed: Set<string>;
  /** The time of each read that has no response yet, by its link and ID. */
  readonly asked: Map<string, number>;
}

export function effectiveDeletes(run: RunView): Checker {
  return new EffectiveDeletesChecker(run);
}

class EffectiveDeletesChecker extends BaseChecker {
  readonly id = "effective-deletes";
  readonly rule = "a delete removes each earlier acknowledged put that a responsive node has";
  readonly #losses: DataLossTracker = this.track(new DataLossTracker(this.run));
  readonly #acknowledged: Map<string, HistoryEntry> = new Map();
  readonly #open: Map<HistoryEntry, OpenDelete> = new Map();
  /** The links from a node to the peers that have greeted it. */
  readonly #connected: Set<string> = new Set();
  #isHasty: boolean = this.run.config.requestTimeoutMs < TIMEOUT_MS_MIN;

  constructor(run: RunView) {
    super(run);
    this.observe({
      onInvoke: (entry) => this.#onInvoke(entry),
      onReply: (entry) => this.#onReply(entry),
      onRequest: (_node, { timeoutMs }) => {
        this.#isHasty ||= timeoutMs > 0 && timeoutMs < TIMEOUT_MS_MIN;
      },
      onSend: (from, to, message) => {
        if (message.kind !== "read" && message.kind !== "hint-read") return;
        for (const [{ key }, { asked }] of this.#open) {
          if (key === message.key) asked.set(`${linkOf(from, to)}${message.id}`, run.now);
        }
      },
      onReceive: (from, to, message) => this.#onReceive(from, to, message),
      // A node starts without connections, whether it has crashed or was stopped.
      onRestart: (node) => {
        for (const peer of run.nodes) this.#disconnect(linkOf(node, peer));
      },
    });
  }

  #onReceive(from: NodeId, to: NodeId, message: Message): void {
    if (message.kind === "hello") this.#connected.add(linkOf(to, from));
    if (message.kind === "goodbye") this.#disconnect(linkOf(to, from));
    if (message.kind !== "read-response" && message.kind !== "digest-match") return;
    for (const { asked } of this.#open.values()) {
      const read = `${linkOf(to, from)}${message.id}`;
      if (this.run.now - asked.get(read)! <= PROMPT_MS) asked.delete(read);
    }
  }

  #disconnect(link: string): void {
    this.#connected.delete(link);
    for (const { failed } of this.#open.values()) failed.add(link);
  }

  #onInvoke(entry: HistoryEntry): void {
    const { run } = this;
    const { key, bucket, operation, inputContext } = entry;
    if (operation !== "delete" || inputContext !== undefined || bucket === "siblings") return;
    if (!isSloppy(run, key, bucket) || !run.config.hintedHandoff) return;
    if (run.members.length <= run.replicas(key).length || replicasRead(run, entry)[0]! < 2) return;
    const held = run.members.flatMap((node) => {
      return this.#dotsAt(node, key).flatMap((dot) => {
        const put = this.#acknowledged.get(valueOf(dot));
        const isAlike = put?.w === entry.w && put.region === entry.region;
        return isAlike && put.session === entry.session ? [{ node, dot, put }] : [];
      });
    });
    const links = run.nodes.flatMap((one) => run.nodes.map((other) => linkOf(one, other)));
    const failed = new Set(links.filter((link) => !this.#connected.has(link)));
    this.#open.set(entry, { held, failed, asked: new Map() });
  }

  #dotsAt(node: NodeId, key: Key): readonly Dot[] {
    const { run } = this;
    if (run.replicas(key).includes(node)) return recordOf(run.durableRow(node, key))?.dots ?? [];
    return hintOf(run.durableHint(node, key))?.record.dots ?? [];
  }

  #onReply(entry: HistoryEntry): void {
    const { run } = this;
    const { key, status, receipt } = entry;
    const open = this.#open.get(entry);
    this.#open.delete(entry);
    if (status !== "ok" || receipt === undefined || this.#isHasty) return;
    if (entry.operation === "put" && entry.ttlMs === 0) this.#acknowledged.set(entry.value!, entry);
    if (open === undefined || open.held.length === 0) return;
    const { coordinator, epoch } = receipt;
    const isSettled = run.layout.epochOf(run.layout.partitioner.of(key)) === epoch;
    const { dots } = durableRecord(run, key);
    for (const { node, dot, put } of open.held) {
      if (!isSettled || put.receipt!.epoch !== epoch) continue;
      if (this.#losses.durableLossAnywhereSince(put)) continue;
      if (run.regionOf(node) !== run.regionOf(coordinator)) continue;
      const link = linkOf(coordinator, node);
      const isLate = [...open.asked.keys()].some((read) => read.startsWith(link));
      if (node !== coordinator && (isLate || open.failed.has(link))) continue;
      this.checked++;
      if (!dots.some((live) => sameDot(live, dot))) continue;
      this.violations.push(
        `${key}: delete ${entry.sequence} at ${coordinator} has missed the acknowledged put ` +
          `${put.sequence}, which the responsive node ${node} had`,
      );
      return;
    }
  }
}

function linkOf(from: NodeId, to: NodeId): string {
  return `${from} ${to} `;
}
