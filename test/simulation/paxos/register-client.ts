/**
 * A simulated register client. It runs reads, writes and compare-and-sets sequentially through
 * random proposers, and records the history for the linearizability check.
 *
 * The register holds its epoch followed by a text, such as `2:c1.3`, or just `2` if there is no
 * text. A proposer does not change a value from a later epoch than its own, because that epoch has
 * different voters. The client retries once the proposer has learned the epoch.
 */
import type { Random } from "#src/core/base/random.ts";
import type {
  ChangeFunction,
  RegisterOperation,
  RegisterOutcome,
} from "#src/core/cluster/register/operation.ts";
import { utf8Decode, utf8Encode } from "#src/core/base/utf8.ts";
import type {
  RegisterEvent,
  RegisterState,
} from "../../support/simulator/checks/linearizability.ts";
import type { ProposerProcess } from "./proposer-process.ts";
import type { RegisterWorld } from "./register-world.ts";

interface Cell {
  readonly epoch: number;
  readonly text: RegisterState;
}

interface Step {
  readonly id: number;
  readonly calledAt: number;
  /** The history event while the outcome is unknown. Undefined for reads and epoch changes. */
  readonly event: RegisterEvent | undefined;
  /** Undefined for a read. */
  readonly change: ((cell: Cell) => Cell | "keep") | undefined;
}

const ID_SPAN = 1_000;
const ID_STRIDE = 20;

export class SimulatedRegisterClient {
  readonly #index: number;
  readonly #world: RegisterWorld;
  readonly #random: Random;
  readonly #nodes: readonly ProposerProcess[];
  readonly #history: Set<RegisterEvent>;
  #remaining: number;
  #seen: RegisterState = undefined;
  readonly counts: Map<string, number> = new Map();

  constructor(
    index: number,
    world: RegisterWorld,
    nodes: readonly ProposerProcess[],
    history: Set<RegisterEvent>,
  ) {
    this.#index = index;
    this.#world = world;
    this.#random = world.random.fork(`client ${index}`);
    this.#nodes = nodes;
    this.#history = history;
    this.#remaining = world.options.operations;
  }

  get isDone(): boolean {
    return this.#remaining === 0;
  }

  start(): void {
    const thinkMs = this.#random.exponential(this.#world.options.thinkMsMean);
    this.#world.after(thinkMs, () => this.#attempt(this.#randomStep()));
  }

  /** Runs one more read after the workload has finished. */
  finalRead(): void {
    this.#remaining = 1;
    this.#attempt(this.#step(undefined, undefined));
  }

  #next(): void {
    this.#remaining--;
    if (this.#remaining > 0) this.start();
  }

  #randomStep(): Step {
    const { blindRate, changesAcceptors, operations, readRate } = this.#world.options;
    const invokedAt = this.#world.now;
    const value = `c${this.#index}.${operations - this.#remaining}`;
    const expected = this.#seen;
    const open = { invokedAt, completedAt: undefined } as const;
    if (this.#random.chance(readRate)) return this.#step(undefined, undefined);
    if (changesAcceptors && this.#random.chance(0.3)) return this.#step(undefined, this.#move());
    if (this.#random.chance(blindRate)) {
      const write = ({ epoch }: Cell): Cell => ({ epoch, text: value });
      return this.#step({ kind: "write", value, ...open }, write);
    }
    return this.#step({ kind: "swap", expected, isDone: true, value, ...open }, ({ epoch, text }) =>
      text === expected ? { epoch, text: value } : "keep",
    );
  }

  #step(event: RegisterEvent | undefined, change: Step["change"]): Step {
    if (event !== undefined) this.#history.add(event);
    const id = (this.#index + 1) * ID_SPAN + this.#remaining;
    return { id, calledAt: this.#world.now, event, change };
  }

  /** Returns a change that advances the register to the next epoch's voters. */
  #move(): Step["change"] {
    const { lastEpoch } = this.#world;
    return ({ epoch, text }) => (epoch < lastEpoch ? { epoch: epoch + 1, text } : "keep");
  }

  #attempt(step: Step): void {
    const node = this.#random.pick(this.#nodes);
    node.propose(operationOf(step, node), (outcome) => {
      this.#onOutcome(step, node, outcome);
    });
  }

  #onOutcome(step: Step, node: ProposerProcess, outcome: RegisterOutcome): void {
    this.#count(outcome.kind);
    if (outcome.kind === "unknown") return this.#next();
    if (outcome.kind === "unavailable") {
      if (step.event !== undefined) this.#history.delete(step.event);
      return this.#next();
    }
    const { epoch, text } = decodeCell(outcome.value);
    const isLaterEpoch = epoch > node.epoch;
    node.learnEpoch(epoch);
    if (outcome.kind === "kept" && isLaterEpoch && step.change !== undefined) {
      // The operation completed without a change, so the retry needs a new id.
      return this.#attempt({ ...step, id: step.id + ID_STRIDE });
    }
    this.#seen = text;
    this.#record(step, outcome.kind === "kept", text);
    this.#next();
  }

  /** Records a completed step. One that left the value unchanged counts as a read. */
  #record(
    { event, calledAt: invokedAt, change }: Step,
    isUnchanged: boolean,
    text: RegisterState,
  ): void {
    const completedAt = this.#world.now;
    if (event !== undefined) this.#history.delete(event);
    if (isUnchanged) {
      this.#history.add({
        kind: "read",
        value: text,
        invokedAt,
        completedAt,
      });
    } else if (event !== undefined) this.#history.add({ ...event, completedAt });
    else if (change === undefined) this.#count("read that changed");
  }

  #count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }
}

function operationOf({ id, change }: Step, node: ProposerProcess): RegisterOperation | undefined {
  if (change === undefined) return undefined;
  const ofBytes: ChangeFunction = (bytes) => {
    const cell = decodeCell(bytes);
    if (cell.epoch > node.epoch) return "keep";
    const changed = change(cell);
    return changed === "keep" ? changed : encodeCell(changed);
  };
  return { id, change: ofBytes };
}

function decodeCell(bytes: Uint8Array | undefined): Cell {
  if (bytes === undefined) return { epoch: 0, text: undefined };
  const [epoch, text] = utf8Decode(bytes, 0, bytes.length)!.split(":");
  return { epoch: Number(epoch), text };
}

function encodeCell({ epoch, text }: Cell): Uint8Array {
  return utf8Encode(text === undefined ? `${epoch}` : `${epoch}:${text}`);
}
