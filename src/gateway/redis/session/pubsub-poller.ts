/**
 * Reads the pub/sub messages of all members by long polling (see `server/admin/pubsub-buffer.ts`).
 * The messages of one member arrive in order and at most once.
 */
import { sleep } from "../../../client/request/clock.ts";
import type { RowBackend } from "../../../client/scan/row-backend.ts";
import type { NodeId } from "../../../core/model/node-id.ts";
import { FROM_NOW, type PubSubMessage } from "../../../core/wire/pubsub-codec.ts";

/** The read position in one member's buffer. */
interface Position {
  readonly id: NodeId;
  from: number;
}

const POLL_TIMEOUT_MS = 3_000;
const RETRY_DELAY_MS = 250;

export class PubSubPoller {
  readonly #backend: RowBackend;
  readonly #onMessage: (message: PubSubMessage) => void;
  readonly #polled: Set<NodeId> = new Set();
  #isClosed = false;

  constructor(backend: RowBackend, onMessage: (message: PubSubMessage) => void) {
    this.#backend = backend;
    this.#onMessage = onMessage;
  }

  /** Resolves once every member has responded or failed. */
  async start(): Promise<void> {
    const positions = this.#newMembers();
    await Promise.all(positions.map((position) => this.#poll(position)));
    for (const position of positions) void this.#follow(position);
  }

  close(): void {
    this.#isClosed = true;
  }

  #newMembers(): readonly Position[] {
    const members = this.#backend.layout().nodes.filter(({ id }) => !this.#polled.has(id));
    for (const { id } of members) this.#polled.add(id);
    return members.map(({ id }) => ({ id, from: FROM_NOW }));
  }

  /** Polls one member. A member that left the layout is polled until it stops responding. */
  async #follow(position: Position): Promise<void> {
    while (!this.#isClosed) {
      const hasResponded = await this.#poll(position);
      for (const added of this.#newMembers()) void this.#follow(added);
      if (hasResponded) continue;
      if (this.#backend.layout().node(position.id) === undefined) break;
      await sleep(RETRY_DELAY_MS);
    }
    this.#polled.delete(position.id);
  }

  async #poll(position: Position): Promise<boolean> {
    const request = { kind: "pubsub-request", from: position.from } as const;
    const response = await this.#backend.copy(position.id, request, POLL_TIMEOUT_MS);
    if (response.kind !== "pubsub-response") return false;
    position.from = response.next;
    if (!this.#isClosed) for (const item of response.items) this.#onMessage(item);
    return true;
  }
}
