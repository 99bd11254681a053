/**
 * The client side of the cluster's change feed. Each subscription long-polls every member, which
 * responds when it has new items (see `server/admin/change-feed.ts`).
 *
 * Items from one member arrive in order and at most once. Loss is always reported: the listener
 * gets a gap when a member stops responding, and another if the member cannot resume from its last
 * position.
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { FROM_NOW, type ChangeFeedItem } from "../../core/wire/change-feed-codec.ts";
import { FairSlots } from "../../net/auth/fair-slots.ts";
import type { RowBackend } from "../scan/row-backend.ts";
import { closed } from "../request/call.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { sleep } from "../request/clock.ts";

export interface ChangeFeedListener {
  onItem(item: ChangeFeedItem): void;
  onGap?(): void;
  /** Called when the subscription ends, with an error if it was denied access or evicted. */
  onEnd?(error?: GrammeError): void;
}

export interface ChangeFeedSource {
  /**
   * Resolves, with a function that unsubscribes, once every member has responded or failed. The
   * subscription counts toward the share of `tokenName`.
   */
  listen(keyPrefix: string, listener: ChangeFeedListener, tokenName?: string): Promise<() => void>;
}

/** Each subscription has a poll pending at every node, on the connection that requests also use. */
const SUBSCRIPTIONS_MAX = 512;
const POLL_TIMEOUT_MS = 3_000;
const RETRY_DELAY_MS = 250;

export class ChangeFeedClient implements ChangeFeedSource {
  readonly #backend: RowBackend;
  readonly #subscriptions: FairSlots<Subscription> = new FairSlots(SUBSCRIPTIONS_MAX, (evicted) =>
    evicted.end(tooManyWatches("this watch was closed because its token holds the most")),
  );
  #isClosed = false;

  constructor(backend: RowBackend) {
    this.#backend = backend;
  }

  async listen(
    keyPrefix: string,
    listener: ChangeFeedListener,
    tokenName?: string,
  ): Promise<() => void> {
    if (this.#isClosed) throw closed();
    if (!this.#subscriptions.tryReserve(tokenName)) throw tooManyWatches("no more can be opened");
    const subscription: Subscription = new Subscription(
      this.#backend,
      keyPrefix,
      listener,
      (error) => this.#end(subscription, error),
    );
    this.#subscriptions.add(tokenName, subscription);
    try {
      await subscription.start();
    } catch (error) {
      this.#end(subscription);
      throw error;
    }
    return () => this.#end(subscription);
  }

  close(): void {
    this.#isClosed = true;
    for (const subscription of this.#subscriptions) this.#end(subscription);
  }

  #end(subscription: Subscription, error?: GrammeError): void {
    if (this.#subscriptions.delete(subscription)) subscription.end(error);
  }
}

function tooManyWatches(effect: string): GrammeError {
  const problem =
    `${SUBSCRIPTIONS_MAX} watches are open, which is the limit per store or ` +
    `gateway; ${effect}`;
  return new GrammeError("OVERLOADED", problem, {
    hint: "Close a watch, or use one watch for a common prefix",
  });
}

/** The read position in one member's feed. */
interface NodeCursor {
  readonly id: NodeId;
  from: number;
  isUnresponsive: boolean;
}

/** Polls all members on behalf of one listener. */
class Subscription {
  readonly #backend: RowBackend;
  readonly #keyPrefix: string;
  readonly #listener: ChangeFeedListener;
  readonly #onDenied: (error: GrammeError) => void;
  readonly #polled: Set<NodeId> = new Set();
  #hasStarted = false;
  #isDone = false;

  constructor(
    backend: RowBackend,
    keyPrefix: string,
    listener: ChangeFeedListener,
    onDenied: (error: GrammeError) => void,
  ) {
    this.#onDenied = onDenied;
    this.#backend = backend;
    this.#keyPrefix = keyPrefix;
    this.#listener = listener;
  }

  async start(): Promise<void> {
    const cursors = this.#newCursors();
    await Promise.all(cursors.map((cursor) => this.#poll(cursor)));
    this.#hasStarted = true;
    for (const cursor of cursors) void this.#follow(cursor);
  }

  end(error: GrammeError | undefined): void {
    this.#isDone = true;
    this.#listener.onEnd?.(error);
  }

  #newCursors(): readonly NodeCursor[] {
    const members = this.#backend.layout().nodes.filter(({ id }) => !this.#polled.has(id));
    for (const { id } of members) this.#polled.add(id);
    return members.map(({ id }) => ({ id, from: FROM_NOW, isUnresponsive: false }));
  }

  /** Polls one member. A member that left the layout is polled until it stops responding. */
  async #follow(cursor: NodeCursor): Promise<void> {
    while (!this.#isDone) {
      try {
        await this.#poll(cursor);
      } catch (error) {
        if (!GrammeError.is(error, "FORBIDDEN")) throw error;
        return this.#onDenied(error);
      }
      for (const added of this.#newCursors()) void this.#follow(added);
      if (!cursor.isUnresponsive) continue;
      if (this.#backend.layout().node(cursor.id) === undefined) return;
      await sleep(RETRY_DELAY_MS);
    }
  }

  async #poll(cursor: NodeCursor): Promise<void> {
    const { id, from, isUnresponsive: wasUnresponsive } = cursor;
    const request = { kind: "change-feed-request", from, prefix: this.#keyPrefix } as const;
    const response = await this.#backend.copy(id, request, POLL_TIMEOUT_MS);
    if (this.#isDone) return;
    cursor.isUnresponsive = response.kind !== "change-feed-response";
    if (response.kind !== "change-feed-response") {
      return wasUnresponsive ? undefined : this.#listener.onGap?.();
    }
    if (response.hasGap || (from === FROM_NOW && this.#hasStarted)) this.#listener.onGap?.();
    cursor.from = response.next;
    for (const item of response.items) this.#listener.onItem(item);
  }
}
