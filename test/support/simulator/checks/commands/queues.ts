/**
 * Checker `queues`: a worker has received the element of every acknowledged push, unless the list
 * still has it. An element may arrive twice, but only if it was pushed.
 *
 * A claim moves its element, and can move it to another chunk. If only the removal has spread when
 * the claim's coordinator loses its disk, the element is lost. In a list with chunks, the rule
 * therefore applies only while no node has lost durable rows of the key. Applies to blocking runs
 * (`runner/queue-workers.ts`).
 */
import { utf8Decode } from "#src/core/base/utf8.ts";
import { orderedParts } from "#src/core/model/crdt/stored-parts.ts";
import { bucketOf, chunkPrefix, type Key, headerKeyOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { decodeRow } from "#src/core/storage/row.ts";
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { writesOf } from "#src/sim/cluster/commands.ts";
import { CommandChecker } from "./command-checker.ts";

export function queues(run: RunView): Checker {
  return new QueuesChecker(run);
}

/** Returns the elements of a list by position, including the claimed ones. */
export function storedElements(run: RunView, node: NodeId, key: Key): Map<string, string> {
  const prefix = chunkPrefix(key);
  const elements = new Map<string, string>();
  for (const each of run.contents(node)) {
    if (each.key !== key && !each.key.startsWith(prefix)) continue;
    for (const [position, value] of orderedParts(decodeRow(each.row)!.record, "list")) {
      elements.set(position, utf8Decode(value)!);
    }
  }
  return elements;
}

class QueuesChecker extends CommandChecker {
  readonly id = "queues";
  readonly rule = "blocking pops lose no element of an acknowledged push";
  readonly #chunked: Set<Key> = new Set();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onPersist: (_node, writes) => {
        for (const { key } of writes) {
          if (headerKeyOf(key) !== key) this.#chunked.add(headerKeyOf(key));
        }
      },
    });
  }

  protected override checkFinalState(run: RunView): void {
    const pushes = this.groups()
      .flat()
      .flatMap((entry) => {
        return writesOf(entry).flatMap(([write]) => {
          const steps = write.kind === "mutate" ? write.steps : [];
          const key = keyIn(entry.call.bucket, write.key);
          return steps.flatMap((step) => (step.kind === "push" ? { ...step, key, entry } : []));
        });
      });
    for (const [key, elements] of run.receivedElements) {
      const received = new Set(elements);
      const stored = new Set(storedElements(run, run.replicas(key)[0]!, key).values());
      const mayLose = this.#chunked.has(key) && bucketOf(key) !== "linearizable";
      const lostAt = Math.max(...(mayLose ? this.losses.durableLossTimes(key) : []));
      for (const { entry, value } of pushes.filter((push) => push.key === key)) {
        const isKept = received.delete(value) || stored.has(value);
        if (entry.status !== "ok" || this.evictedAt.has(key)) continue;
        if (this.counts(lostAt < entry.call.invokedAt) && !isKept) {
          this.violations.push(`${key}: ${value} was lost`);
        }
      }
      for (const value of received) this.violations.push(`${key}: ${value} was never pushed`);
    }
  }
}
