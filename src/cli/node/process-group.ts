/** A process's view of the other processes of its node, which it reaches through the supervisor. */
import cluster from "node:cluster";
import { EventEmitter, once } from "node:events";
import type { ProcessPlace } from "../../server/lifecycle/start-node.ts";
import { mergeProcessMetrics } from "../../server/telemetry/merge-metrics.ts";
import { STARTING, type SupervisorMessage, type ProcessState } from "./supervisor-messages.ts";

const REPORT_INTERVAL_MS = 100;
/** A scrape omits a process that has not responded in this time. */
const SCRAPE_TIMEOUT_MS = 3_000;

export class ProcessGroup implements ProcessPlace {
  readonly index: number = cluster.worker!.id - 1;
  readonly count: number;
  /** Resolves when process 0 has called `leave`. */
  readonly leaving: Promise<unknown>;
  readonly #signaled: Promise<unknown>;
  readonly #stopped: Promise<unknown>;
  readonly #events = new EventEmitter().setMaxListeners(0);
  #states: readonly ProcessState[];
  #own = STARTING;
  #lastScrapeId = 0;
  #reloads = 0;
  #readinessTimer: NodeJS.Timeout | undefined = undefined;

  /** `metrics` returns the metrics of this process, and `reload` reloads its settings. */
  constructor(count: number, metrics: () => string, reload: () => void) {
    this.count = count;
    this.#states = new Array<ProcessState>(count).fill(STARTING);
    this.leaving = once(this.#events, "leave");
    this.#signaled = once(this.#events, "signal");
    this.#stopped = once(this.#events, "stop");
    process.on("message", (message: SupervisorMessage) => {
      if (message.kind === "scrape") {
        send({ ...message, kind: "metrics", from: this.index, text: metrics() });
      } else if (message.kind === "metrics") {
        this.#events.emit(`metrics ${message.id}`, message.from, message.text);
      } else if (message.kind === "group") {
        this.#states = message.processes;
        this.#events.emit("group");
        if (message.reloads > this.#reloads) reload();
        this.#reloads = message.reloads;
        if (message.processes[0]!.isLeaving) this.#events.emit("leave");
        if (message.isSignaled) this.#events.emit("signal");
        if (message.isStopping) this.#events.emit("stop");
      }
    });
    // The response includes a stop that was requested while this process was loading.
    this.#report({});
  }

  /**
   * Resolves when the supervisor stops the node. `signal` is this process's stop signal. After a
   * signal to any process, the node first waits for `prepare` of the process that has it.
   */
  async waitForStop(signal: Promise<void>, prepare?: () => Promise<void>): Promise<void> {
    void signal.then(() => send({ kind: "signaled" }));
    if (prepare) void this.#signaled.then(prepare).then(() => send({ kind: "prepared" }));
    await this.#stopped;
  }

  /** Makes all processes reload their settings. */
  requestReload(): void {
    send({ kind: "reload" });
  }

  /** Makes all processes stop taking clients. */
  leave(): void {
    this.#report({ isLeaving: true });
  }

  notReady(): readonly string[] {
    return this.#states.flatMap(({ reasons }, index) =>
      index === this.index ? [] : reasons.map((reason) => `process ${index}: ${reason}`),
    );
  }

  /** Keeps the other processes informed of the reasons that this one is not ready. */
  shareReadiness(ownReasons: () => readonly string[]): void {
    clearInterval(this.#readinessTimer);
    this.#readinessTimer = setInterval(() => {
      const reasons = ownReasons();
      if (reasons.join() !== this.#own.reasons.join()) this.#report({ reasons });
    }, REPORT_INTERVAL_MS).unref();
  }

  /** Waits until the gateways of all processes have closed, because they forward to this one. */
  async drain(): Promise<void> {
    this.#report({ isDrained: true });
    while (!this.#states.every(({ isDrained }) => isDrained)) await once(this.#events, "group");
  }

  /** Returns the metrics of all processes. */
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
    return mergeProcessMetrics(texts);
  }

  #report(change: Partial<ProcessState>): void {
    this.#own = { ...this.#own, ...change };
    send({ kind: "state", ...this.#own });
  }
}

function send(message: SupervisorMessage): void {
  // This fails only if the channel has closed, in which case the process is about to end.
  process.send!(message, () => {});
}
