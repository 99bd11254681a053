/**
 * Partitions the real cluster and heals it. A step ends only when the nodes report its result, and
 * the picture shows what each node returns about itself.
 */
import type { DevView } from "#src/cli/shared/dev-api.ts";
import type { KeyLocation } from "#src/core/node/reports/cluster-view.ts";
import type { HintReport } from "#src/core/dynamo/handoff/admin.ts";
import type { CopyDocument } from "#src/gateway/http/key-documents.ts";
import { getJson, request } from "../api/client.ts";
import { formatDuration, plural } from "../components/format.ts";
import { DEV_PATH, linksOf, perform, throughNode } from "./dev-client.ts";

export interface ReplicaState {
  readonly id: string;
  readonly values: readonly string[];
  /** The hints that it stores for the other replicas. */
  readonly hints: number;
}

export interface DemoState {
  readonly key: string;
  /** The description of each step so far. The last one is the current step. */
  readonly steps: readonly string[];
  /** The last replica is the one that gets cut off. */
  readonly replicas: readonly ReplicaState[];
}

/** Only a Dynamo bucket accepts writes on both sides of a partition. */
export const DEMO_BUCKET = "default";
export const STEP_TITLES = [
  "Store a shopping cart",
  "Cut the network",
  "Write on both sides",
  "Heal the network",
  "The replicas agree",
] as const;

const [FIRST, LEFT, RIGHT] = ["book", "book, pen", "book, lamp"];
/** The time to read a step. */
const STEP_MS = 3_000;
const POLL_MS = 300;
const WAIT_MS = 30_000;
const OBSERVE = { timeoutMs: 5_000 };

export class PartitionDemo {
  readonly #key = `cart-${Date.now().toString(36)}`;
  readonly #path = `${DEMO_BUCKET}/${this.#key}`;
  readonly #onChange: (state: DemoState) => void;
  readonly #signal: AbortSignal;
  #steps: readonly string[] = [];
  #replicas: readonly ReplicaState[] = [];

  constructor(onChange: (state: DemoState) => void, signal: AbortSignal) {
    this.#onChange = onChange;
    this.#signal = signal;
  }

  /** Leaves no link cut, even if it fails or is aborted. */
  async run(): Promise<void> {
    const view = await this.#prepare();
    const [left, right] = [this.#replicas[0]!.id, this.#replicas.at(-1)!.id];
    const has = (id: string, value: string) =>
      this.#replicas.some((replica) => replica.id === id && replica.values.includes(value));
    const allHave = (value: string) => this.#replicas.every(({ id }) => has(id, value));

    const stored = await this.#put(left, FIRST, "all");
    const context = stored.headers.get("gramme-context")!;
    const count = plural(this.#replicas.length, "replica");
    await this.#step(`A client stores "${FIRST}" on all ${count} of a Dynamo bucket.`, () =>
      allHave(FIRST),
    );
    try {
      await perform({ kind: "cut", links: linksOf(view, right) });
      await this.#step(`${right} still runs, but it cannot reach any other node.`);
      await Promise.all([
        this.#put(left, LEFT, "1", context),
        this.#put(right, RIGHT, "1", context),
      ]);
      await this.#step(
        `${left} accepts a pen and ${right} a lamp (W=1), so the replicas differ. Each side ` +
          "stores hints: copies of the write for the replicas that it cannot reach.",
        () => has(left, LEFT) && has(right, RIGHT),
        2 * STEP_MS,
      );
    } finally {
      await perform({ kind: "heal" });
    }
    const healedAt = performance.now();
    const convergedAt = await this.#step(
      "The nodes reconnect and deliver their hints.",
      () => allHave(LEFT) && allHave(RIGHT) && this.#replicas.every(({ hints }) => hints === 0),
    );
    this.#describe(
      `After ${formatDuration(convergedAt - healedAt)}, every replica has both carts. Gramme ` +
        "keeps concurrent writes as siblings, so neither the pen nor the lamp is lost.",
    );
  }

  /** Finds the key's replicas, and undoes the faults that the user has caused on them. */
  async #prepare(): Promise<DevView> {
    const { replicas } = await getJson<KeyLocation>(`/v1/locate/${this.#path}`);
    if (replicas.length < 2) {
      throw new Error("a partition needs a cluster with two or more replicas");
    }
    this.#replicas = replicas.toSorted().map((id) => ({ id, values: [], hints: 0 }));
    this.#show();
    let view = await perform({ kind: "heal" });
    const own = () => view.nodes.filter(({ id }) => replicas.includes(id));
    for (const { id, state } of own()) {
      if (state === "stopped") view = await perform({ kind: "restart", node: id });
      if (state === "paused") view = await perform({ kind: "resume", node: id });
    }
    await this.#until(async () => {
      view = await getJson<DevView>(DEV_PATH);
      if (own().some(({ state }) => state !== "running")) return false;
      const copies = await Promise.all(replicas.map((id) => this.#copiesAt(id)));
      return copies.flat().every(({ state }) => state !== "unavailable");
    });
    return view;
  }

  /** Returns the time at which the step's result was first observed. */
  async #step(text: string, isDone = () => true, minimumMs = STEP_MS): Promise<number> {
    this.#describe(text);
    const endAt = performance.now() + minimumMs;
    let doneAt = Infinity;
    await this.#until(async () => {
      this.#replicas = await Promise.all(this.#replicas.map(({ id }) => this.#observe(id)));
      this.#show();
      const now = performance.now();
      if (isDone()) doneAt = Math.min(doneAt, now);
      return now >= Math.max(doneAt, endAt);
    });
    return doneAt;
  }

  async #until(check: () => Promise<boolean>): Promise<void> {
    const deadline = performance.now() + WAIT_MS;
    while (!(await check())) {
      if (performance.now() > deadline) {
        throw new Error(`the cluster did not complete this step in ${formatDuration(WAIT_MS)}`);
      }
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
      this.#signal.throwIfAborted();
    }
  }

  async #observe(id: string): Promise<ReplicaState> {
    const [copies, { targets }] = await Promise.all([
      this.#copiesAt(id),
      getJson<HintReport>(`${throughNode(id)}v1/hints`, OBSERVE),
    ]);
    const siblings = copies.find(({ node }) => node === id)?.contents?.siblings ?? [];
    const values = siblings.map((shown) => ("text" in shown ? shown.text : shown.base64));
    const hinted = targets.filter(({ target }) =>
      this.#replicas.some((each) => each.id === target),
    );
    return { id, values: values.sort(), hints: hinted.reduce((sum, { keys }) => sum + keys, 0) };
  }

  async #copiesAt(id: string): Promise<readonly CopyDocument[]> {
    const path = `${throughNode(id)}v1/replicas/${this.#path}`;
    return (await getJson<{ readonly replicas: readonly CopyDocument[] }>(path, OBSERVE)).replicas;
  }

  #put(id: string, body: string, w: string, context?: string): Promise<Response> {
    const path = `${throughNode(id)}v1/kv/${this.#path}?w=${w}`;
    return request(path, {
      method: "PUT",
      body,
      headers: context ? { "gramme-context": context } : {},
    });
  }

  #describe(text: string): void {
    this.#steps = [...this.#steps, text];
    this.#show();
  }

  #show(): void {
    if (this.#signal.aborted) return;
    this.#onChange({ key: this.#key, steps: this.#steps, replicas: this.#replicas });
  }
}
