/**
 * Plays a session for the page, which sends one command at a time and draws the frame it gets back.
 *
 * Messages take milliseconds and timers take seconds. Playback is therefore in slow motion while a
 * message of a visible topic is in flight, and faster in between.
 */
import { type PlaygroundAction, PlaygroundError } from "./actions.ts";
import { FLIGHT_MS } from "./activity.ts";
import { parseLink } from "./link.ts";
import { SCENARIOS } from "./scenarios.ts";
import { PlaygroundSession, SESSION_MS_MAX } from "./session.ts";
import type { Flight, SessionSnapshot, Topic } from "./snapshot.ts";

export type PlayerCommand =
  | { readonly kind: "open"; readonly link: string }
  | { readonly kind: "act"; readonly action: PlaygroundAction }
  /** `elapsedMs` is the real time since the last tick. */
  | { readonly kind: "tick"; readonly elapsedMs: number }
  | { readonly kind: "play" | "pause" }
  | { readonly kind: "speed"; readonly speed: number }
  /** Runs until a visible message is sent or arrives, and pauses. */
  | { readonly kind: "step" }
  | { readonly kind: "show"; readonly topics: readonly Topic[] };

export interface PlayerFrame extends Omit<SessionSnapshot, "flights"> {
  readonly scenarios: typeof SUMMARIES;
  readonly speed: number;
  readonly isPlaying: boolean;
  readonly topics: readonly Topic[];
  /** The visible messages. `progress` runs from 0 at the sender to 1 at the receiver. */
  readonly flights: readonly (Flight & { readonly progress: number })[];
  /** Why the command was rejected. */
  readonly problem: string | undefined;
}

/** The real milliseconds that one virtual millisecond takes at normal speed. */
const SLOW_MOTION = 16;
const IDLE = 0.5;
const STEP_MS_MAX = 5_000;

const SUMMARIES: readonly { id: string; title: string; summary: string }[] = SCENARIOS.map(
  ({ id, title, summary }) => ({ id, title, summary }),
);

export class Player {
  #session = new PlaygroundSession(parseLink(""));
  #topics = this.#session.scenario.topics;
  #speed = 1;
  #isPlaying = false;
  /** An action starts playback, unless the user has paused it. */
  #isHeld = false;
  /** Real time that is not yet enough for a whole virtual millisecond. */
  #unspentMs = 0;

  handle(command: PlayerCommand): PlayerFrame {
    let problem: string | undefined;
    try {
      this.#run(command);
    } catch (error) {
      if (!(error instanceof PlaygroundError)) throw error;
      problem = `${command.kind === "open" ? "The link is not valid. " : ""}${error.message}`;
    }
    const now = this.#session.now + this.#unspentMs / SLOW_MOTION;
    return {
      ...this.#session.snapshot(),
      scenarios: SUMMARIES,
      speed: this.#speed,
      isPlaying: this.#isPlaying,
      topics: this.#topics,
      flights: this.#visible().map((flight) => ({
        ...flight,
        progress: Math.min(1, (now - flight.sentAt) / FLIGHT_MS),
      })),
      problem,
    };
  }

  #run(command: PlayerCommand): void {
    switch (command.kind) {
      case "open":
        this.#session = new PlaygroundSession(parseLink(command.link));
        this.#topics = this.#session.scenario.topics;
        this.#speed = this.#session.scenario.speed;
        this.#unspentMs = 0;
        this.#isHeld = false;
        this.#isPlaying = false;
        return;
      case "act":
        this.#session.apply(command.action);
        if (command.action.kind === "next") this.#isHeld = false;
        this.#isPlaying = !this.#isHeld;
        return;
      case "tick":
        return this.#tick(command.elapsedMs);
      case "play":
      case "pause":
        this.#isPlaying = command.kind === "play";
        this.#isHeld = !this.#isPlaying;
        return;
      case "speed":
        this.#speed = command.speed;
        return;
      case "step":
        return this.#step();
      case "show":
        this.#topics = command.topics;
    }
  }

  #tick(elapsedMs: number): void {
    if (this.#isPlaying) this.#unspentMs += elapsedMs * this.#speed;
    while (this.#isPlaying) {
      const costMs = this.#visible().length > 0 ? SLOW_MOTION : IDLE;
      if (this.#unspentMs < costMs) return;
      this.#unspentMs -= costMs;
      this.#advance();
    }
    this.#unspentMs = 0;
  }

  #step(): void {
    const ids = (): string =>
      this.#visible()
        .map(({ id }) => id)
        .join();
    const before = ids();
    this.#isPlaying = false;
    this.#isHeld = true;
    for (let ms = 0; ms < STEP_MS_MAX && ids() === before; ms++) this.#advance();
  }

  /** Runs for one virtual millisecond. Playback pauses when a step ends, for the user to read. */
  #advance(): void {
    const session = this.#session;
    if (session.now === SESSION_MS_MAX) {
      this.#isPlaying = false;
      this.#unspentMs = 0;
      throw new PlaygroundError("A session ends after one simulated hour. Start over.");
    }
    const wasInStep = session.isInStep;
    session.runFor(1);
    if (wasInStep && !session.isInStep) this.#isPlaying = false;
  }

  #visible(): readonly Flight[] {
    return this.#session.flights.filter(({ topic }) => this.#topics.includes(topic));
  }
}
