/**
 * The first layout of a cluster whose nodes are all started alike, `gramme start --expect 3`. Who
 * founds it follows from their names; everybody else joins.
 *
 *     db-0 db-1 db-2      wait until all three have met, and none of them knows a cluster
 *     db-0                makes the first layout of what they say of themselves, and begins
 *     db-1 db-2           find it there, and begin too
 *     db-3 …              join it
 *
 * Two halves never found two clusters: one node alone may, and it needs all the others to wait with
 * it. Whoever has a directory in which it is a member waits for nobody.
 */
import { type Layout, type LayoutNode } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { planLayout } from "../../core/model/ring/placement.ts";
import { strategyNamed } from "../../core/model/ring/strategies.ts";
import type { CheckedSettings } from "../config/cluster-settings.ts";

/** What a node that waits says of itself. */
interface Waiting {
  readonly id: string;
  readonly address: string;
  readonly weight: number;
  readonly zone: string;
  /** How it was told to begin. */
  readonly shape: string;
  /** It knows a layout that names it, and is about to go by it. */
  readonly isBeginning: boolean;
}

/** Before it every node goes by a layout of its own, in which it owns nothing. */
const FIRST_EPOCH = 2;

export class Founding {
  readonly #settings: CheckedSettings;
  readonly #own: Waiting;
  #met: Map<string, Waiting> = new Map();
  #isBeginning = false;

  constructor(settings: CheckedSettings, address: string) {
    const { id, members, replicas, partitions, strategy, virtualNodes, founders } = settings;
    const { weight, zone } = members.find((member) => member.id === id)!;
    const { name } = strategyNamed(strategy, virtualNodes);
    const shape = `${replicas} replicas of ${partitions} partitions, placed ${name}`;
    const whole = `${founders.length} founders, ${shape}`;
    this.#settings = settings;
    this.#own = { id, address, weight, zone, shape: whole, isBeginning: false };
  }

  /** The document for whoever asks how this node is. */
  status(): string {
    const { clusterId } = this.#settings;
    return JSON.stringify({ clusterId, waiting: { ...this.#own, isBeginning: this.#isBeginning } });
  }

  /** Everybody is asked anew. */
  forget(): void {
    this.#met = new Map();
  }

  /** Whether this is the status of a node that waits as well. */
  hear(json: string): boolean {
    const waiting = waitingIn(json);
    if (waiting === undefined) return false;
    this.#met.set(waiting.id, waiting);
    return true;
  }

  /** The layout that it has found names it: from now on it founds nothing with anybody. */
  begin(): void {
    this.#isBeginning = true;
  }

  /** The first layout, for the one who makes it, or what is waited for. */
  verdict(problem: string): Layout | string {
    const { founders, id, clusterId } = this.#settings;
    this.#met.set(id, this.#own);
    const here = founders.flatMap((founder) => this.#met.get(founder) ?? []);
    const names = here.map((founder) => founder.id).join(", ") || "nobody";
    const missing = founders.filter((founder) => !this.#met.has(founder));
    const begins = `cluster ${clusterId} begins when its ${founders.length} founders have met`;
    if (missing.length > 0) {
      const why = problem === "" ? "" : ` (${problem})`;
      return `${begins}: here: ${names}; ${missing.length} missing: ${missing.join(", ")}${why}`;
    }
    const other = here.find(({ shape }) => shape !== this.#own.shape);
    if (other !== undefined) {
      return `${begins}, and ${other.id} was told "${other.shape}", this node "${this.#own.shape}"`;
    }
    if (id !== founders[0] || here.some(({ isBeginning }) => isBeginning)) {
      return `all founders of cluster ${clusterId} are here: ${names}; it begins in a moment`;
    }
    return this.#firstLayout(here);
  }

  #firstLayout(founders: readonly Waiting[]): Layout | string {
    const { clusterId, partitions, replicas, strategy, virtualNodes } = this.#settings;
    const nodes = founders.map(({ id, address, weight, zone }): LayoutNode => {
      return { id: id as NodeId, address, weight, zone };
    });
    const head = { epoch: FIRST_EPOCH, clusterId, replicas, partitionCount: partitions, nodes };
    const layout = planLayout(strategyNamed(strategy, virtualNodes), head);
    return "problem" in layout ? layout.problem : layout;
  }
}

/** Said by a stranger. What it says of itself as a member is judged with the layout. */
function waitingIn(json: string): Waiting | undefined {
  try {
    const { waiting } = (JSON.parse(json) ?? {}) as { readonly waiting?: Partial<Waiting> };
    const { id, address, weight, zone, shape, isBeginning } = waiting ?? {};
    const texts = [id, address, zone, shape];
    if (!texts.every((text) => typeof text === "string") || typeof weight !== "number") {
      return undefined;
    }
    return typeof isBeginning === "boolean" ? (waiting as Waiting) : undefined;
  } catch {
    return undefined;
  }
}
