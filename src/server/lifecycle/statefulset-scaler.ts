/**
 * Makes the cluster follow the replica count of a Kubernetes StatefulSet. Every pod runs this loop,
 * in its process 0, and the layout voters accept one of several identical proposals.
 *
 *     read the count ─▶ planScaleDown ─▶ propose the next layout ─▶ wait ─▶ …
 *
 * Kubernetes sends the same signal for a restart and for a scale-down, so a pod that receives
 * SIGTERM reads the count first. If it is leaving for good, it runs until it has been removed.
 * Otherwise it runs until the cluster can do without it (`restart-gate.ts`).
 */
import { setTimeout as sleep } from "node:timers/promises";
import { isOtherNode, type NodeId } from "../../core/model/node-id.ts";
import { podOrdinal } from "../config/process-settings.ts";
import type { Host } from "../runtime/host.ts";
import { readReplicaCount, type ReplicaCount } from "./kubernetes-api.ts";
import type { RestartGate } from "./restart-gate.ts";
import { planScaleDown } from "./scale-down.ts";
import type { RunningNode } from "./start-node.ts";

export interface StatefulSetScalerDeps {
  readonly statefulset: string;
  readonly serviceAccountDir: string;
  /** The name of this pod. */
  readonly pod: string;
  readonly log: (message: string, level?: "warn") => void;
}

const POLL_INTERVAL_MS = 2_000;
const HANDOVER_POLL_INTERVAL_MS = 100;
/**
 * How long a stop signal waits for the replica count while the API fails. An uninstall deletes the
 * service account too, so its pods are denied and cannot see that the StatefulSet is gone.
 */
const STOP_RETRY_MS_MAX = { failed: 30_000, denied: 2_000, deleted: 0 } as const;
const STOP_RETRY_INTERVAL_MS = 500;

export class StatefulSetScaler {
  /**
   * Resolves when the node no longer serves clients, but the replica count includes its pod. The
   * process must then exit, so that Kubernetes starts it again. A removed pod that is not needed
   * stays idle instead, because repeated exits would count as a crash loop.
   */
  readonly needsRestart: Promise<void>;
  readonly #deps: StatefulSetScalerDeps;
  readonly #ordinal: number;
  readonly #stopped: AbortController = new AbortController();
  #reading: ReplicaCount = { problem: "the replica count has not been read yet", cause: "failed" };
  #host: Host | undefined = undefined;
  #restartGate: RestartGate | undefined = undefined;
  #lastStarted = 0;
  #lastApplied = 0;
  #restart: () => void = () => {};
  #onLeaving: () => void = () => {};
  #isRejectingClients = false;
  /** Whether this member is leaving for good, and the others stay to receive its data. */
  #isLeaving = false;
  #isProposing = false;
  #lacksVoters = false;
  #lastMessage = "";

  constructor(deps: StatefulSetScalerDeps) {
    this.#deps = deps;
    this.#ordinal = podOrdinal(deps.statefulset, deps.pod)!;
    this.needsRestart = new Promise((resolve) => {
      this.#restart = resolve;
    });
  }

  start(): void {
    void this.#run();
  }

  stop(): void {
    this.#stopped.abort();
  }

  /** `onLeaving` is called once, when the node should stop taking client traffic for good. */
  attach({ host, restartGate }: RunningNode, onLeaving: () => void): void {
    this.#host = host;
    this.#restartGate = restartGate;
    this.#onLeaving = onLeaving;
  }

  /** The reason why this pod must not add itself to the cluster now, if there is one. */
  get joinBlocker(): string | undefined {
    const reading = this.#reading;
    if ("problem" in reading) return reading.problem;
    if (this.#ordinal < reading.count) return undefined;
    const { statefulset, pod } = this.#deps;
    return `StatefulSet ${statefulset} is scaled to ${reading.count}, so ${pod} does not join`;
  }

  /** Call this on a stop signal. Resolves when the node may stop. */
  async prepareToStop(): Promise<void> {
    if (!this.#isMember) return;
    await this.#readCountForStop();
    await this.#restartGate!.wait({
      isRestarting: () => this.#isRestarting,
      sleep: (ms) => this.#wait(ms),
      log: this.#deps.log,
    });
    if (!this.#isLeaving) return;
    this.#deps.log(`${this.#deps.pod} is leaving the cluster, and hands over its data first`);
    this.#stopAcceptingClients();
    while (this.#isLeaving && this.#isMember) {
      if (!(await this.#wait(HANDOVER_POLL_INTERVAL_MS))) return;
    }
  }

  async #readCountForStop(): Promise<void> {
    const startedAt = performance.now();
    await this.#reconcile();
    if (this.#retryMsMax > 0) {
      const limit = `for up to ${this.#retryMsMax / 1_000} s`;
      this.#deps.log(
        `${this.#deps.pod} needs the replica count before it stops; retrying ${limit}`,
      );
    }
    while (performance.now() < startedAt + this.#retryMsMax) {
      if (!(await this.#wait(STOP_RETRY_INTERVAL_MS))) return;
      await this.#reconcile();
    }
  }

  /** Positive while a failed request leaves it open if this pod restarts or leaves for good. */
  get #retryMsMax(): number {
    const reading = this.#reading;
    const isUndecided = "problem" in reading && !this.#isLeaving && this.#isMember;
    return isUndecided ? STOP_RETRY_MS_MAX[reading.cause] : 0;
  }

  /** Whether Kubernetes may start this pod again after it has stopped. */
  get #isRestarting(): boolean {
    const reading = this.#reading;
    if (this.#isLeaving || !this.#isMember) return false;
    return "problem" in reading ? reading.cause !== "deleted" : this.#ordinal < reading.count;
  }

  get #isMember(): boolean {
    const host = this.#host;
    return host?.state === "running" && host.layout().node(host.id) !== undefined;
  }

  async #run(): Promise<void> {
    do await this.#reconcile();
    while (await this.#wait(POLL_INTERVAL_MS));
  }

  async #reconcile(): Promise<void> {
    const { statefulset, serviceAccountDir } = this.#deps;
    const sequence = ++this.#lastStarted;
    const reading = await readReplicaCount(statefulset, serviceAccountDir, this.#stopped.signal);
    // A slow response must not replace the count that was read after a stop signal.
    if (this.#stopped.signal.aborted || sequence < this.#lastApplied) return;
    this.#lastApplied = sequence;
    this.#reading = reading;
    if (this.#host === undefined) return;
    if (this.#isMember) this.#followCount(this.#host, reading);
    else this.#stopAcceptingClients();
    const isStaying = !this.#isMember || !this.#isLeaving;
    if (this.#isRejectingClients && isStaying && this.joinBlocker === undefined) this.#restart();
  }

  #followCount(host: Host, reading: ReplicaCount): void {
    const layout = host.layout();
    const { change } = layout;
    const isBeingRemoved = change?.isPaused === false && change.leaving.includes(host.id);
    // There may be no signal yet, because the OrderedReady policy terminates pods one by one.
    if (isBeingRemoved) this.#stopAcceptingClients();
    if ("problem" in reading) {
      const isAlone = !layout.nodes.some(
        ({ id }) => isOtherNode(id, host.id) && host.isConnected(id),
      );
      const isUninstalled = reading.cause === "deleted" || (reading.cause === "denied" && isAlone);
      // A handover that has begun outlasts an outage of the API.
      this.#isLeaving = !isUninstalled && (this.#isLeaving || isBeingRemoved);
      return this.#log(`${reading.problem}; no member is removed`, "warn");
    }
    const isUp = (id: NodeId): boolean => id === host.id || host.isConnected(id);
    const { statefulset } = this.#deps;
    const { surplus, next, message, level } = planScaleDown(
      layout,
      statefulset,
      reading.count,
      isUp,
    );
    this.#isLeaving = surplus !== undefined && (isBeingRemoved || surplus.includes(host.id));
    if (next === undefined) this.#lacksVoters = false;
    const condition = this.#lacksVoters ? ", once most layout voters are reachable" : "";
    this.#log(message + condition, level);
    if (next === undefined || this.#isProposing) return;
    this.#isProposing = true;
    host.input((node, now) => {
      node.changeLayout(now, next, (_at, { kind }) => {
        this.#isProposing = false;
        this.#lacksVoters = kind === "unavailable";
      });
    });
  }

  #stopAcceptingClients(): void {
    if (!this.#isRejectingClients) this.#onLeaving();
    this.#isRejectingClients = true;
  }

  #log(message: string, level?: "warn"): void {
    if (message !== "" && message !== this.#lastMessage) this.#deps.log(message, level);
    this.#lastMessage = message;
  }

  /** Resolves to false once the scaler has stopped. */
  #wait(ms: number): Promise<boolean> {
    return sleep(ms, true, { signal: this.#stopped.signal }).catch(() => false);
  }
}
