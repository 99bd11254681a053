/**
 * The backend of an in-memory store, whose time a test can move with fake timers. Its node runs on
 * real timers, so a simulated day costs nothing. Expiry and the times of jobs follow `Date.now`.
 */
import type { Backend, OutcomeCallback } from "../client/request/backend.ts";
import type { ClientClock } from "../client/request/clock.ts";
import type { Key } from "../core/model/keys/key.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import type { LocalValue } from "../core/protocol/outcomes.ts";
import type { ClientRequest } from "../core/protocol/requests.ts";
import { secureRandom } from "../net/auth/secure-random.ts";
import type { Host } from "../server/runtime/host.ts";

/** While a timer is pending, the clock looks for a jump at this interval. */
const CHECK_MS = 20;
/** `Date.now` has whole milliseconds, so it can be this far ahead without a jump. */
const ROUNDING_MS = 1;

interface Timer {
  readonly dueAt: number;
  readonly fire: () => void;
  handle: NodeJS.Timeout;
}

/** A monotonic clock that also makes every forward jump of `Date.now`. */
class JumpingClock implements ClientClock {
  readonly random: () => number = secureRandom;
  readonly #timers: Set<Timer> = new Set();
  #check: NodeJS.Timeout | undefined = undefined;
  /** The difference between `Date.now` and the real monotonic clock at the last reading. */
  #origin: number = Date.now() - performance.now();
  #jumpedMs = 0;
  #hasJumped = false;

  now(): number {
    const realMs = performance.now();
    const origin = Date.now() - realMs;
    if (origin > this.#origin + ROUNDING_MS) {
      this.#jumpedMs += origin - this.#origin;
      this.#hasJumped = true;
    }
    this.#origin = origin;
    return realMs + this.#jumpedMs;
  }

  after(ms: number, action: () => void): () => void {
    const fire = (): void => {
      this.#timers.delete(timer);
      action();
    };
    const timer = { dueAt: this.now() + ms, fire, handle: setTimeout(fire, ms) };
    this.#timers.add(timer);
    this.#check ??= setTimeout(this.#followJump, CHECK_MS).unref();
    return () => {
      this.#timers.delete(timer);
      clearTimeout(timer.handle);
    };
  }

  readonly #followJump = (): void => {
    const now = this.now();
    for (const timer of this.#hasJumped ? this.#timers : []) {
      clearTimeout(timer.handle);
      timer.handle = setTimeout(timer.fire, Math.max(0, timer.dueAt - now));
    }
    this.#hasJumped = false;
    this.#check = this.#timers.size > 0 ? this.#check!.refresh() : undefined;
  };
}

export class MemoryBackend implements Backend {
  readonly takesRuns: boolean = true;
  readonly isWallTimeExact: boolean = true;
  readonly clock: ClientClock = new JumpingClock();
  readonly #host: Host;

  constructor(host: Host) {
    this.#host = host;
  }

  layout(): Layout {
    return this.#host.layout();
  }

  wallMs(): number {
    return this.#host.wallMs();
  }

  submit(request: ClientRequest, settle: OutcomeCallback): number {
    return this.#host.submit(request, settle);
  }

  readLocal(key: Key): LocalValue {
    return this.#host.readLocal(key);
  }

  cancel(id: number): void {
    this.#host.cancel(id);
  }

  close(): Promise<void> {
    return this.#host.close();
  }
}
