/**
 * An opened engine that is begun when somebody wants to read of it, and told later who hears what
 * it says: what a node has kept may decide whether there will be one.
 */
import type { DiskAnswer, Engine, EngineEvents } from "../../core/storage/engine.ts";
import type { OpenedEngine } from "./opened-engine.ts";

export class LateEngine implements EngineEvents {
  readonly #opened: Pick<OpenedEngine, "begin">;
  #engine: Engine | undefined = undefined;
  #events: EngineEvents | undefined = undefined;
  #share: () => number = () => 1;
  #problem: string | undefined = undefined;

  constructor(opened: Pick<OpenedEngine, "begin">) {
    this.#opened = opened;
  }

  /** To be read only, until somebody hears it. */
  get rows(): Engine {
    this.#engine ??= this.#opened.begin(this, () => this.#share());
    return this.#engine;
  }

  /** Once. See `OpenedEngine.begin`. */
  begin(events: EngineEvents, share: () => number = () => 1): Engine {
    const { rows } = this;
    this.#events = events;
    this.#share = share;
    const problem = this.#problem;
    if (problem !== undefined) setImmediate(() => events.failed(problem));
    return rows;
  }

  completed(token: number, answer: DiskAnswer): void {
    this.#events?.completed(token, answer);
  }

  failed(problem: string): void {
    if (this.#events === undefined) this.#problem = problem;
    else this.#events.failed(problem);
  }
}
