/** A worker's view of the other workers of its node, which it reaches through the supervisor. */
import cluster from "node:cluster";
import { EventEmitter, once } from "node:events";
import type { WorkerPlace } from "../../server/lifecycle/start-node.ts";
import { mergeWorkerMetrics } from "../../server/telemetry/worker-metrics.ts";
import { STARTING, type WorkerMessage, type WorkerState } from "./worker-messages.ts";

const REPORT_INTERVAL_MS = 100;
/** A scrape omits a worker that has not responded in this time. */
const SCRAPE_TIMEOUT_MS = 3_000;

export class WorkerGroup implements WorkerPlace {
  readonly index: number = cluster.worker!.id - 1;
  readonly count: number;
  /** Resolves when worker 0 has called `leave`. */
  readonly leaving: Promise<unknown>;
  readonly #signaled: Promise<unknown>;
  readonly #stopped: Promise<unknown>;
  readonly #events = new EventEmitter().setMaxListeners(0);
  #states: readonly WorkerState[];
  #own = STARTING;
  #lastScrapeId = 0;
  #reloads = 0;
  #readinessTimer: NodeJS.Timeout | undefined = undefined;

  /** `metrics` returns the metrics of this worker, and `reload` reloads its settings. */
  constructor(count: number, metrics: () => string, reload: () => void) {
    this.count = count;
    this.#states = new Array<WorkerState>(count).fill(STARTING);
    this.leaving = once(this.#events, "leave");
    this.#signaled = once(this.#events, "signal");
    this.#stopped = once(this.#events, "stop");
    process.on("message", (message: WorkerMessage) => {
      if (message.kind === "scrape") {
        send({ ...message, kind: "metrics", from: this.index, text: metrics() });
      } else if (message.kind === "metrics") {
        this.#events.emit(`metrics ${message.id}`, message.from, message.text);
      } else if (message.kind === "group") {
        this.#states = message.workers;
        this.#events.emit("group");
        if (message.reloads > this.#reloads) reload();
        this.#reloads = message.reloads;
        if (message.workers[0]!.isLeaving) this.#events.emit("leave");
        if (message.isSignaled) this.#events.emit("signal");
        if (message.isStopping) this.#events.emit("stop");
      }
    });
    // The response includes a stop that was requested while this process was loading.
    this.#report({});
  }

  /**
   * Resolves when the supervisor stops the node. `signal` is this process's stop signal. After a
   * signal to any process, the node first waits for `prepare` of the worker that has it.
   */
  async waitForStop(signal: Promise<void>, prepare?: () => Promise<void>): Promise<void> {
    void signal.then(() => send({ kind: "signaled" }));
    if (prepare) void this.#signaled.then(prepare).then(() => send({ kind: "prepared" }));
    await this.#stopped;
  }

  /** Makes all workers reload their settings. */
  requestReload(): void {
    send({ kind: "reload" });
  }

  /** Makes all workers stop taking clients. */
  leave(): void {
    this.#report({ isLeaving: true });
  }

  notReady(): readonly string[] {
    return this.#states.flatMap(({ reasons }, index) =>
      index === this.index ? [] : reasons.map((reason) => `worker ${index}: ${reason}`),
    );
  }

  /** Keeps the other workers informed of the reasons that this one is not ready. */
  shareReadiness(ownReasons: () => readonly string[]): void {
    clearInterval(this.#readinessTimer);
    this.#readinessTimer = setInterval(() => {
      const reasons = ownReasons();
      if (reasons.join() !== this.#own.reasons.join()) this.#report({ reasons });
    }, REPORT_INTERVAL_MS).unref();
  }

  /** Waits until the gateways of all workers have closed, because they forward to this worker. */
  async drain(): Promise<void> {
    this.#report({ isDrained: true });
    while (!this.#states.every(({ isDrained }) => isDrained)) await once(this.#events, "group");
  }

  /** Returns the metrics of all workers. */
  async metrics(): Promise<string> {
    const id = ++this.#lastScrapeId;
    const texts = new Map<number, string>();
    let timer: NodeJS.Timeout | undefined;
    await new Promise<void>((resolve) => {
      timer = setTimeout(resolve, SCRAPE_TIMEOUT_MS);
      this.#events.on(`metrics ${id}`, (from: number, text: string) => {
        if (texts.set(from, text).size === this.count) resolve();
      });
      send({ kind: "scrape", id, to: this.index });
    });
    clearTimeout(timer);
    this.#events.removeAllListeners(`metrics ${id}`);
    return mergeWorkerMetrics(texts);
  }

  #report(change: Partial<WorkerState>): void {
    this.#own = { ...this.#own, ...change };
    send({ kind: "state", ...this.#own });
  }
}

function send(message: WorkerMessage): void {
  // This fails only if the channel has closed, in which case the process is about to end.
  process.send!(message, () => {});
}
