/**
 * Collection runs in which most requests are steps of scripts, for `gramme sim --transactions`.
 * Each collection shares its slot with a counter and a log, from which the checker learns what a
 * script has seen. In a third of the runs, the bucket is unsharded.
 *
 *     a script          changes or reads the collection, adds its own bit to the counter, puts its
 *                       own field in the log, and reads the log. A few scripts discard their writes
 *     another request   is followed by a plain addition to the counter, which competes with scripts
 */
import type { Key } from "../../core/model/ring/key.ts";
import { clientRequest } from "../../core/protocol/requests.ts";
import type { Client } from "../cluster/client.ts";
import type { CollectionAction } from "../cluster/collection-history.ts";
import { encodeScript, outcomesOf } from "../cluster/script.ts";
import {
  changeOf,
  type DrawnRequest,
  CollectionWorkload,
  type Levels,
  queryOf,
  withCollections,
} from "./collection-run.ts";
import type { RunOptions } from "./swarm.ts";

export function withTransactions(drawn: RunOptions): RunOptions {
  const { simulation, ...options } = withCollections(drawn);
  const buckets = simulation.seed % 3 === 0 && { buckets: { overwrite: { sharded: false } } };
  return { ...options, simulation: { ...simulation, ...buckets }, hasTransactions: true };
}

export class TransactionWorkload extends CollectionWorkload {
  /** The number of additions to each counter. */
  readonly #bits: Map<Key, number> = new Map();

  protected override nameOf(number: number): string {
    return `{${number}}collection`;
  }

  protected override submit(
    client: Client,
    node: string,
    drawn: DrawnRequest,
    levels: Levels,
  ): void {
    const { random } = this;
    const [counter, log] = [`${drawn.key}.counter` as Key, `${drawn.key}.log` as Key];
    for (const key of [counter, log]) this.track(key, "hash");
    const bit = this.#bits.get(counter) ?? 0;
    this.#bits.set(counter, bit + 1);
    const change = (key: Key, action: CollectionAction): DrawnRequest => {
      return { key, actions: [action], request: changeOf("hash", [action]) };
    };
    const addition = change(counter, { kind: "add", field: "n", bit });
    if (random.chance(0.3)) {
      for (const each of [drawn, addition]) super.submit(client, node, each, levels);
      return;
    }
    const steps = [addition, change(log, { kind: "put", field: `${bit}`, value: `${bit}` })];
    steps.splice(random.integer(3), 0, drawn);
    steps.push({ key: log, actions: [], request: queryOf("hash") });
    const commits = random.chance(0.95);
    const requests = steps.map(({ key, request }) => clientRequest({ ...request, key }));
    const value = encodeScript(requests, commits);
    const script = clientRequest({ operation: "transaction", key: drawn.key, value, ...levels });
    const operation = client.send(script, node);
    // The steps of a script that discards its writes are not recorded, so they must never be seen.
    if (!commits) return;
    this.record(operation, steps, (outcome) => {
      return outcome.kind === "result" ? outcomesOf(outcome.result) : [];
    });
  }
}
