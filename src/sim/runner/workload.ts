/**
 * The random workload: each client reads, writes and deletes in a closed loop with think time.
 *
 * Every value is unique in the run, so it identifies its write. Conflicts come from the choice of
 * context: none, the client's latest, an older one, or another client's. Some operations are
 * retried or use `update`, as in the client library. Each key has one bucket mode for the whole
 * run.
 *
 * A step is one get, put, delete or update by one client.
 */
import type { Random } from "../../core/base/random.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { BucketMode, Level, OperationKind } from "../../core/protocol/requests.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Client } from "../cluster/client.ts";
import type { ClientOperation } from "../cluster/client-operation.ts";
import type { OperationOptions } from "../cluster/clients.ts";
import { keyIn } from "../cluster/clients.ts";
import { documentText } from "../cluster/index-history.ts";
import type { Simulation } from "../cluster/simulation.ts";
import { Update } from "../cluster/update.ts";

export interface WorkloadOptions {
  readonly clients: number;
  readonly keys: number;
  /** If set, the keys are tuples with this many different first parts. */
  readonly firstParts?: number;
  /** Whether the values are JSON documents, for a run with secondary indexes. */
  readonly hasDocuments?: boolean;
  /** Key `i` uses `modes[i % modes.length]`. */
  readonly modes: readonly BucketMode[];
  readonly thinkMsMean: number;
  /** Whether steps start only at multiples of `thinkMsMean`, so that clients send together. */
  readonly hasBursts?: boolean;
  /** The maximum number of steps across all clients. */
  readonly operationsMax: number;
  /** The relative weights of gets, puts and deletes. */
  readonly gets: number;
  readonly puts: number;
  readonly deletes: number;
  /**
   * The probability that a write has a context. The next two rates make it old or another client's.
   */
  readonly contextRate: number;
  readonly oldContextRate: number;
  readonly foreignContextRate: number;
  /** Drawn for each request. Repeat a level to give it more weight. */
  readonly r: readonly Level[];
  readonly w: readonly Level[];
  /** The probability that a request goes to a replica of the key instead of a random node. */
  readonly replicaRate: number;
  readonly timeoutMs: readonly number[];
  /** The retry limits, one of which is drawn for each request. */
  readonly retries: readonly number[];
  /** The probability that a write is an update, which reads its own context first. */
  readonly updateRate: number;
  /** The probability that an operation uses a session. */
  readonly sessionRate: number;
  /** The fraction of puts that have a TTL, which is at most `ttlMsMax`. */
  readonly expiryRate: number;
  readonly ttlMsMax: number;
  /** The numbers of the steps to draw but not perform. The shrinker sets this. */
  readonly skipped: readonly number[];
}

/** A key under its client-side name and its internal id. */
export interface WorkloadKey {
  readonly key: string;
  readonly mode: BucketMode;
  readonly id: Key;
}

/** The state of one client. Retries, sessions and TTLs are drawn from separate generators. */
interface ClientLoop {
  readonly number: number;
  readonly client: Client;
  readonly random: Random;
  readonly retryRandom: Random;
  readonly sessionRandom: Random;
  readonly ttlRandom: Random;
  readonly backoffRandom: Random;
  /** The contexts received for each key, newest last. */
  readonly contexts: Map<string, Uint8Array[]>;
  steps: number;
}

/** The number of contexts that a client retains per key. */
const CONTEXTS_MAX = 4;

/**
 * One step of a client. It is drawn in full, so a skipped step consumes the same random numbers.
 */
interface Step {
  readonly operation: OperationKind;
  readonly target: WorkloadKey;
  readonly options: OperationOptions;
  readonly updates: boolean;
  /** Used only by a put. */
  readonly ttlMs: number;
}

export class RandomWorkload {
  readonly #sim: Simulation;
  readonly #options: WorkloadOptions;
  readonly #targets: readonly WorkloadKey[];
  readonly #loops: readonly ClientLoop[];
  readonly #skipped: ReadonlySet<number>;
  #done = 0;
  #isStopped = false;

  constructor(sim: Simulation, random: Random, options: WorkloadOptions) {
    this.#sim = sim;
    this.#options = options;
    this.#targets = RandomWorkload.targets(options);
    this.#skipped = new Set(options.skipped);
    this.#loops = Array.from({ length: options.clients }, (_, number) => ({
      number,
      client: sim.client(`c${number + 1}`),
      random: random.fork(`client ${number}`),
      retryRandom: random.fork(`manners ${number}`),
      sessionRandom: random.fork(`sessions ${number}`),
      ttlRandom: random.fork(`lives ${number}`),
      backoffRandom: random.fork(`backoff ${number}`),
      contexts: new Map<string, Uint8Array[]>(),
      steps: 0,
    }));
  }

  start(): void {
    for (const loop of this.#loops) this.#think(loop);
  }

  /** Starts no more operations. Pending ones finish without retries. */
  stop(): void {
    this.#isStopped = true;
    for (const { client } of this.#loops) client.close();
  }

  /** The numbers of the steps performed, in the format of `skipped`. */
  get stepsDone(): readonly number[] {
    return this.#loops.flatMap((loop) =>
      Array.from({ length: loop.steps }, (_, step) => this.#numberOf(loop, step)).filter(
        (number) => !this.#skipped.has(number),
      ),
    );
  }

  /** Returns all keys of the workload with their bucket modes, including unused ones. */
  static targets({ keys, modes, firstParts }: WorkloadOptions): readonly WorkloadKey[] {
    return Array.from({ length: keys }, (_, index) => {
      const key = firstParts === undefined ? `k${index}` : `["p${index % firstParts}",${index}]`;
      const mode = modes[index % modes.length]!;
      return { key, mode, id: keyIn(mode, key) };
    });
  }

  #think(loop: ClientLoop): void {
    if (this.#isStopped || this.#done >= this.#options.operationsMax) return;
    const { thinkMsMean, hasBursts = false } = this.#options;
    let waitMs = loop.random.exponential(thinkMsMean);
    if (hasBursts) waitMs += thinkMsMean - ((this.#sim.now + waitMs) % thinkMsMean);
    this.#sim.after(waitMs, () => this.#runStep(loop));
  }

  #runStep(loop: ClientLoop): void {
    if (this.#isStopped || this.#done >= this.#options.operationsMax) return;
    const number = this.#numberOf(loop, loop.steps++);
    const step = this.#drawStep(loop);
    if (this.#skipped.has(number)) return this.#think(loop);
    this.#done++;
    const onDone = (last: ClientOperation): void => {
      remember(loop, step.target.key, last.context);
      this.#think(loop);
    };
    if (step.updates) return this.#update(loop, number, step, onDone);
    const started = this.#send(loop, number, step);
    // An immediate rejection completes the operation before `onDone` can be set.
    if (started.isDone) onDone(started);
    else started.onDone = () => onDone(started);
  }

  /** Returns a step number that does not depend on timing or on the progress of other clients. */
  #numberOf(loop: ClientLoop, step: number): number {
    return step * this.#options.clients + loop.number;
  }

  #send({ client }: ClientLoop, number: number, step: Step): ClientOperation {
    const { operation, options } = step;
    const { key } = step.target;
    if (operation === "get") return client.get(key, options);
    if (operation === "delete") return client.delete(key, options);
    const text = valueOf(client, number);
    const value = this.#options.hasDocuments === true ? documentText(text, number) : text;
    return client.put(key, value, { ...options, ttlMs: step.ttlMs });
  }

  #update(
    { client, backoffRandom: random }: ClientLoop,
    number: number,
    { operation, target, options }: Step,
    onDone: (last: ClientOperation) => void,
  ): void {
    // A round that starts over has stored nothing, but each round still uses a unique value.
    const change = (round: number): string | undefined =>
      operation === "delete" ? undefined : `${valueOf(client, number)}+${round}`;
    new Update({
      client,
      key: target.key,
      options,
      change,
      random,
      clock: this.#sim,
      onDone,
    }).start();
  }

  #drawStep(loop: ClientLoop): Step {
    const { random, retryRandom, sessionRandom } = loop;
    const { r, w, timeoutMs, retries, updateRate, sessionRate } = this.#options;
    const target = random.pick(this.#targets);
    const operation = this.#drawOperation(random);
    const node = this.#drawNode(random, target);
    const context = this.#drawContext(loop, target.key);
    const drawn: OperationOptions = {
      node,
      mode: target.mode,
      r: random.pick(r),
      w: random.pick(w),
      timeoutMs: random.pick(timeoutMs),
      retries: retryRandom.pick(retries),
      session: sessionRandom.chance(sessionRate),
    };
    const updates = retryRandom.chance(updateRate) && operation !== "get";
    const withContext = operation !== "get" && !updates && context.length > 0;
    const options = withContext ? { ...drawn, context } : drawn;
    return { operation, target, options, updates, ttlMs: this.#drawTtl(loop) };
  }

  #drawTtl({ ttlRandom }: ClientLoop): number {
    const { expiryRate, ttlMsMax } = this.#options;
    const ttlMs = 1 + ttlRandom.integer(ttlMsMax);
    return ttlRandom.chance(expiryRate) ? ttlMs : 0;
  }

  #drawOperation(random: Random): OperationKind {
    const { gets, puts, deletes } = this.#options;
    const draw = random.fraction() * (gets + puts + deletes);
    if (draw < gets) return "get";
    return draw < gets + puts ? "put" : "delete";
  }

  #drawNode(random: Random, { id }: WorkloadKey): string {
    const { nodes } = this.#sim;
    const replica = random.pick(this.#sim.replicas(id));
    const first = random.integer(nodes.length);
    if (random.chance(this.#options.replicaRate)) return replica;
    // Otherwise use a node that is up, if there is one.
    for (let offset = 0; offset < nodes.length; offset++) {
      const node = nodes[(first + offset) % nodes.length]!;
      if (this.#sim.isUp(node)) return node;
    }
    return nodes[first]!;
  }

  #drawContext(loop: ClientLoop, key: string): Uint8Array {
    const { random } = loop;
    const { contextRate, oldContextRate, foreignContextRate } = this.#options;
    const hasContext = random.chance(contextRate);
    const isForeign = random.chance(foreignContextRate);
    const otherLoop = random.pick(this.#loops);
    const isOld = random.chance(oldContextRate);
    const age = random.integer(CONTEXTS_MAX);
    const contexts = (isForeign ? otherLoop : loop).contexts.get(key);
    if (!hasContext || contexts === undefined) return EMPTY_BYTES;
    return contexts[isOld ? age % contexts.length : contexts.length - 1]!;
  }
}

/** Values vary in length, so that a truncated or padded row is detected. */
function valueOf(client: Client, number: number): string {
  return `${client.name}.${number}${"-".repeat(number % 7)}`;
}

function remember({ contexts }: ClientLoop, key: string, context: Uint8Array): void {
  if (context.length === 0) return;
  const known = contexts.get(key);
  if (known === undefined) contexts.set(key, [context]);
  else if (known.push(context) > CONTEXTS_MAX) known.shift();
}
