/**
 * The way of Redis commands to what is stored.
 *
 *     database 0     the default bucket: `GET k` reads what `db.put("k", …)` has written
 *     database 7     the bucket `db7`
 *
 * Most commands are one request and cost no promise. Those that read, decide and write
 * (`decision.ts`) run one after the other for each key, as far as they come through this process,
 * and a plain write that comes meanwhile waits for its turn: they would overtake each other, and
 * have to decide again.
 */
import { BUCKET_DEFAULT } from "../../../client/api/buckets.ts";
import { Call, type Caller, type Done, type Line } from "../../../client/request/call.ts";
import type { AnyOptions } from "../../../client/request/call-options.ts";
import type { KeyQueue } from "../../../client/api/key-queue.ts";
import { type ClientRequest, onlyReads } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type Answer, Ask } from "./command.ts";
import type { Reply } from "../resp/reply.ts";
import type { Session } from "./session.ts";
import { askRegister } from "../commands/support/register-text.ts";
import { USUAL_TERMS } from "./terms.ts";

export const DATABASES = 16;

const BUCKETS: readonly string[] = Array.from({ length: DATABASES }, (_, database) =>
  database === 0 ? BUCKET_DEFAULT : `db${database}`,
);
/** Who has waited for so long is refused: a key that everybody changes has no endless queue. */
const TURN_WITHIN_MS = 10_000;
/** Programs that use Redis seldom ask again by themselves. */
const PATIENT: AnyOptions = { retries: 4 };

export function bucketOf(database: number): string {
  return BUCKETS[database]!;
}

/** As one connection sees it: by its token, and on its terms. */
export class Keyspace {
  readonly #session: Session;
  /** Keys whose turn it is for whoever asks here. */
  readonly #held: ReadonlySet<Key>;

  constructor(session: Session, held: ReadonlySet<Key> = new Set()) {
    this.#session = session;
    this.#held = held;
  }

  start<T>(request: ClientRequest, caller: Caller<T>): void {
    const { operation, key } = request;
    const isFree = onlyReads(operation) || !this.#turns.isTaken(key) || this.#held.has(key);
    if (isFree) return this.#call(request, caller);
    const begun = this.inTurn(key, async () => this.#call(request, caller));
    begun.catch((error: unknown) => caller.reject(error));
  }

  /** What a request comes to, for commands that go on from there. */
  ask(request: ClientRequest): Promise<Done> {
    return new Promise((resolve, reject) => {
      const read = (done: Done, asked: ClientRequest): Done => {
        this.#session.receipts.add(done, asked);
        return done;
      };
      this.start(request, { read, resolve, reject });
    });
  }

  /** The reply itself, for whoever has to wait for it. */
  async answered(answer: Answer): Promise<Reply> {
    if (!(answer instanceof Ask)) return answer;
    return answer.read(await this.ask(answer.request));
  }

  /**
   * Runs when all that came before for these keys has ended, and others wait meanwhile. What it
   * asks, it asks of the keyspace that it is given.
   */
  async inTurn<T>(keys: Key | readonly Key[], run: (held: Keyspace) => Promise<T>): Promise<T> {
    // In one order, so that two who want the same keys do not wait for each other.
    const places = [...new Set(typeof keys === "string" ? [keys] : keys)]
      .filter((key) => !this.#held.has(key))
      .toSorted();
    const deadlineAt = performance.now() + TURN_WITHIN_MS;
    let entered = 0;
    try {
      for (; entered < places.length; entered++) {
        await this.#turns.enter(places[entered]!, undefined, deadlineAt);
      }
      const held = new Set([...this.#held, ...places]);
      return await run(new Keyspace(this.#session, held));
    } finally {
      for (const key of places.slice(0, entered)) this.#turns.leave(key);
    }
  }

  get #turns(): KeyQueue {
    return this.#session.server.turns;
  }

  #call<T>(asked: ClientRequest, caller: Caller<T>): void {
    const { line, terms } = this.#session;
    const request = terms === USUAL_TERMS ? asked : { ...asked, ...terms };
    if (request.mode !== "cas") return new Call(line, request, PATIENT, caller).start();
    askRegister(request, (each) => askBy(line, each))
      .then((done) => caller.resolve(caller.read(done, request)))
      .catch((error: unknown) => caller.reject(error));
  }
}

/** A request as it is, whatever the terms of the connection are. */
export function askBy(
  line: Line,
  request: ClientRequest,
  options: AnyOptions = PATIENT,
): Promise<Done> {
  return new Promise((resolve, reject) => {
    new Call(line, request, options, { read: (done) => done, resolve, reject }).start();
  });
}
