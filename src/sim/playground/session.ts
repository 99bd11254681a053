/**
 * A playground session: a world, its guided scenario, and the record of the user's actions.
 *
 * Actions happen at whole virtual milliseconds, and the outcome of a step is checked at fixed
 * times. The state therefore depends only on the recording, and not on the speed of playback.
 */
import { checkAction, checkInteger, type PlaygroundAction, PlaygroundError } from "./actions.ts";
import { formatLink, type Recording, type TimedAction } from "./link.ts";
import { type GuidedScenario, SCENARIOS } from "./scenarios.ts";
import type { Flight, SessionSnapshot, StepSnapshot } from "./snapshot.ts";
import type { World } from "./world.ts";

/** These limits bound the work that opening a link can cause. */
export const SESSION_MS_MAX = 3_600_000;
const ACTIONS_MAX = 500;
const REPLICAS_MAX = 5;

const CHECK_EVERY_MS = 20;
const STEP_MS_MAX = 60_000;

export class PlaygroundSession {
  readonly scenario: GuidedScenario;
  readonly #seed: number;
  readonly #replicas: number;
  readonly #world: World;
  readonly #actions: TimedAction[] = [];
  /** The steps that have started. */
  readonly #steps: Pick<StepSnapshot, "state" | "outcome">[] = [];
  #stepStartedAt = 0;
  #now = 0;

  /** Replays the recording. Throws a `PlaygroundError` if it is invalid. */
  constructor({ scenario: id, seed, replicas, time, actions }: Recording) {
    const scenario = SCENARIOS.find((each) => each.id === id);
    if (scenario === undefined) throw new PlaygroundError("There is no such scenario.");
    checkInteger("The seed", seed, 0, 0xffff_ffff);
    // The steps of a guided scenario are written for three replicas.
    const [least, most] = scenario.steps.length > 0 ? [3, 3] : [1, REPLICAS_MAX];
    checkInteger("N", replicas, least, most);
    checkInteger("The time", time, 0, SESSION_MS_MAX);
    this.scenario = scenario;
    this.#seed = seed;
    this.#replicas = replicas;
    this.#world = scenario.create(seed, replicas);
    for (const { at, action } of actions) {
      checkInteger("The time of an action", at, this.#now, time);
      this.runFor(at - this.#now);
      this.apply(action);
    }
    this.runFor(time - this.#now);
  }

  /** Virtual milliseconds since the start of the session. */
  get now(): number {
    return this.#now;
  }

  get flights(): readonly Flight[] {
    return this.#world.activity.flights;
  }

  get isInStep(): boolean {
    return this.#steps.at(-1)?.state === "running";
  }

  /** Runs for a whole number of virtual milliseconds, but not beyond `SESSION_MS_MAX`. */
  runFor(ms: number): void {
    const end = Math.min(this.#now + ms, SESSION_MS_MAX);
    while (this.#now < end) {
      const checkAt = this.#now - (this.#now % CHECK_EVERY_MS) + CHECK_EVERY_MS;
      const next = this.isInStep ? Math.min(end, checkAt) : end;
      this.#world.runFor(next - this.#now);
      this.#now = next;
      if (this.isInStep && next === checkAt) this.#checkStep();
    }
  }

  apply(action: PlaygroundAction): void {
    if (this.#actions.length === ACTIONS_MAX) {
      throw new PlaygroundError(`A session has at most ${ACTIONS_MAX} actions. Start over.`);
    }
    checkAction(action, this.#world.nodes, this.#replicas);
    if (action.kind === "next") this.#startStep();
    else this.#world.apply(action);
    this.#actions.push({ at: this.#now, action });
  }

  snapshot(): SessionSnapshot {
    const setup = { scenario: this.scenario.id, seed: this.#seed, replicas: this.#replicas };
    return {
      ...setup,
      now: this.#now,
      traceHash: this.#world.traceHash,
      link: formatLink({ ...setup, time: this.#now, actions: this.#actions }),
      steps: this.scenario.steps.map(({ title, text }, index) => ({
        title,
        text,
        ...(this.#steps[index] ?? { state: "waiting", outcome: "" }),
      })),
      flights: this.flights,
      log: [...this.#world.activity.log],
      world: this.#world.snapshot(),
    };
  }

  #startStep(): void {
    const step = this.scenario.steps[this.#steps.length];
    if (step === undefined || (this.#steps.at(-1)?.state ?? "done") !== "done") {
      throw new PlaygroundError("The scenario has no step that can start now.");
    }
    this.#world.activity.counts.clear();
    this.#stepStartedAt = this.#now;
    this.#steps.push({ state: "running", outcome: "" });
    try {
      for (const action of step.actions(this.#world.snapshot())) this.#world.apply(action);
    } catch (error) {
      // The step is recorded even so, because its earlier actions have taken effect.
      if (!(error instanceof PlaygroundError)) throw error;
      this.#endStep("missed", error.message);
    }
  }

  #checkStep(): void {
    const { counts } = this.#world.activity;
    const step = this.scenario.steps[this.#steps.length - 1]!;
    const outcome = step.outcome(this.#world.snapshot(), (kind) => counts.get(kind) ?? 0);
    if (outcome !== false) this.#endStep("done", outcome);
    else if (this.#now - this.#stepStartedAt >= STEP_MS_MAX) {
      this.#endStep("missed", "Other actions have changed the outcome of this step.");
    }
  }

  #endStep(state: "done" | "missed", outcome: string): void {
    this.#steps[this.#steps.length - 1] = { state, outcome };
  }
}
