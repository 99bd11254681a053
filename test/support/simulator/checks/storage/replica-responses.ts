/**
 * Checker `replica-responses`: each response of a replica is true at the moment when it is sent. A
 * client notices a false one only if the other replicas of its quorum lack the data too.
 *
 *     D7, D8   An acknowledgment follows a durable disk write that has all rows of the request.
 *     D10      A request of an earlier epoch of its partition is neither stored nor answered.
 *     D12      A value beside which the row has kept other data is acknowledged as a conflict.
 *
 * A request is known by its replica and its ID, because a relay hides its coordinator. Only the
 * first response to it is checked.
 *
 * Applies always.
 */
import { contains, descends } from "#src/core/model/causality/context.ts";
import { isValue } from "#src/core/model/causality/register.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import type { Message } from "#src/core/node/messages.ts";
import { type ReadMessage, rowsOf, type WriteMessage } from "#src/core/protocol/messages.ts";
import type { RowWrite } from "#src/core/storage/engine.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { BaseChecker } from "../base-checker.ts";
import { deltaOf, recordOf } from "./stored-records.ts";

interface OpenWrite {
  readonly message: WriteMessage;
  readonly isOutdated: boolean;
  isDurable: boolean;
  /** Whether some disk write has had the request's rows without any other data. */
  wasAlone: boolean;
}

/** What one boot of a node has received. */
class Boot {
  readonly writeIds: Set<number> = new Set();
  /** Whether each read is from an earlier epoch. */
  readonly reads: Map<number, boolean> = new Map();
  /** The writes without a response, by their ID and by their first key. */
  readonly open: Map<number, OpenWrite> = new Map();
  readonly openOfKey: Map<Key, Set<OpenWrite>> = new Map();
  /** The requests whose rows each pending disk write has. */
  readonly tokens: Map<number, OpenWrite[]> = new Map();
}

export function replicaResponses(run: RunView): Checker {
  return new ReplicaResponsesChecker(run);
}

class ReplicaResponsesChecker extends BaseChecker {
  readonly id = "replica-responses";
  readonly rule =
    "a replica responds only in the request's epoch, and only with what it has stored";
  readonly #boots: Map<NodeId, Boot> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onRestart: (node) => void this.#boots.delete(node),
      onReceive: (_from, node, message) => {
        if (message.kind === "read") this.#onRead(node, message);
        else if (message.kind === "write") this.#onWrite(node, message);
        else if (message.kind === "write-relay") {
          for (const write of message.writes) this.#onWrite(node, write);
        }
      },
      onPersist: (node, writes, token) => this.#onPersist(this.#bootOf(node), writes, token),
      onDurable: (node, token) => {
        const { tokens } = this.#bootOf(node);
        for (const write of tokens.get(token) ?? []) write.isDurable = true;
        tokens.delete(token);
      },
      onSend: (node, _to, message) => this.#onSend(node, message),
    });
  }

  #onRead(node: NodeId, message: ReadMessage): void {
    const { reads } = this.#bootOf(node);
    if (!reads.has(message.id)) reads.set(message.id, this.#isOutdated(node, message));
  }

  #onWrite(node: NodeId, message: WriteMessage): void {
    const { writeIds, open, openOfKey } = this.#bootOf(node);
    if (writeIds.has(message.id)) return;
    writeIds.add(message.id);
    const isOutdated = this.#isOutdated(node, message);
    const write = { message, isOutdated, isDurable: false, wasAlone: false };
    open.set(message.id, write);
    openOfKey.set(message.key, (openOfKey.get(message.key) ?? new Set<OpenWrite>()).add(write));
  }

  #onPersist({ openOfKey, tokens }: Boot, writes: readonly RowWrite[], token: number): void {
    for (const { key, row } of writes) {
      for (const write of openOfKey.get(key) ?? []) {
        if (!hasAllRows(writes, write.message)) continue;
        const { context } = deltaOf(write.message.delta);
        write.wasAlone ||= recordOf(row)!.dots.every((dot) => contains(context, dot, dot.n));
        tokens.set(token, [...(tokens.get(token) ?? []), write]);
      }
    }
  }

  #onSend(node: NodeId, message: Message): void {
    const { kind } = message;
    if (kind === "digest-match" || kind === "read-response") {
      if (this.#bootOf(node).reads.get(message.id) !== true) return;
      this.violations.push(`rule D10: ${node} has answered a read of an earlier epoch`);
    }
    if (kind !== "write-ack" && kind !== "conflict-ack" && kind !== "rejected") return;
    const { open, openOfKey } = this.#bootOf(node);
    const write = open.get(message.id);
    if (write === undefined) return;
    open.delete(message.id);
    openOfKey.get(write.message.key)!.delete(write);
    if (kind !== "rejected") this.#checkAck(node, write, kind === "conflict-ack");
  }

  #checkAck(node: NodeId, write: OpenWrite, isConflict: boolean): void {
    const { key, delta, more } = write.message;
    const ack = `${node} has acknowledged a write of ${key}`;
    this.checked++;
    if (write.isOutdated) this.violations.push(`rule D10: ${ack} from an earlier epoch`);
    if (!write.isDurable) {
      this.violations.push(`rules D7 and D8: ${ack} before one disk write had all its rows`);
    } else if (!isConflict && !write.wasAlone && more.length === 0) {
      if (!deltaOf(delta).dots.some((dot) => isValue(dot, ""))) return;
      this.violations.push(`rule D12: ${ack} without a conflict, but has kept other data`);
    }
  }

  #isOutdated(node: NodeId, { key, epoch }: ReadMessage | WriteMessage): boolean {
    const layout = this.run.layoutOf(node);
    return epoch < layout.epochOf(layout.partitioner.of(key));
  }

  #bootOf(node: NodeId): Boot {
    let boot = this.#boots.get(node);
    if (boot === undefined) this.#boots.set(node, (boot = new Boot()));
    return boot;
  }
}

function hasAllRows(writes: readonly RowWrite[], message: WriteMessage): boolean {
  const rows = new Map(writes.map(({ key, row }) => [key, row]));
  return rowsOf(message).every(({ key, delta }) => {
    const row = rows.get(key);
    return row !== undefined && descends(recordOf(row)!.context, deltaOf(delta).context);
  });
}
