/**
 * Serves the readers of a node's journals.
 *
 *     journal-request            a slice of the journal, at once
 *     journal-request, waiting   once a matching entry exists or a second has passed
 *
 * The response to a waiting request has `hasMore` if there is such an entry, or a hole. It has
 * the first entries only if they fit into `bytesMax`, and it never advances the reader's position.
 *
 * The number of waiting requests is limited. At the limit, the client with the most loses one, so
 * that it cannot lock out the others.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { JournalQuery, JournalResult } from "../../core/journal/reads.ts";
import type { JournalRequest, JournalResponse } from "../../core/wire/journal-codec.ts";
import { FairLimit, type PermitOwner } from "../../net/auth/fair-limit.ts";
import type { Host } from "../runtime/host.ts";

interface Waiting {
  readonly request: JournalRequest;
  /** Receives undefined if the node cannot serve the request now. */
  readonly respond: (response: JournalResponse | undefined) => void;
  readonly until: number;
  /** No entry up to this time matches. */
  after: number;
}

const SLICE_BYTES_MAX = 512 * 1024;
const WAITING_MAX = 4_096;
/** A response at least this often shows that the node is alive. */
const WAIT_MS = { max: 900, check: 100 };
/** Waiting requests may take this share of the time, because each of them scans the new entries. */
const SCAN_SHARE = 0.1;

export function endOfWait(
  { after, bytesMax }: JournalQuery,
  result: JournalResult,
  hasMore: boolean,
): JournalResult {
  const entries =
    result.entries.length <= Math.min(bytesMax, SLICE_BYTES_MAX) ? result.entries : EMPTY_BYTES;
  return { ...result, from: after, upTo: after, entries, hasMore };
}

export class JournalService {
  readonly #host: Host;
  readonly #waiting: FairLimit<Waiting> = new FairLimit(WAITING_MAX, ({ respond }) => {
    respond(undefined);
  });
  #timer: NodeJS.Timeout | undefined = undefined;
  #hasNewEntries = false;
  #nextScanAt = 0;

  constructor(host: Host) {
    this.#host = host;
    host.onJournaled = () => this.#onJournaled();
  }

  read(request: JournalRequest, client: PermitOwner, respond: Waiting["respond"]): void {
    if (!request.waits) {
      const bytesMax = Math.min(request.bytesMax, SLICE_BYTES_MAX);
      const result = this.#host.readJournal({ ...request, bytesMax });
      return respond(result && this.#response(request, result));
    }
    const until = performance.now() + WAIT_MS.max;
    const waiting = { request, respond, until, after: request.after };
    if (this.#tryRespond(waiting, false)) return;
    if (!this.#waiting.tryReserve(client)) return respond(undefined);
    this.#waiting.add(client, waiting);
    this.#timer ??= setTimeout(this.#check, WAIT_MS.check).unref();
  }

  #onJournaled(): void {
    if (this.#waiting.size === 0 || this.#hasNewEntries) return;
    this.#hasNewEntries = true;
    clearTimeout(this.#timer);
    const waitMs = Math.max(0, this.#nextScanAt - performance.now());
    this.#timer = setTimeout(this.#check, waitMs).unref();
  }

  readonly #check = (): void => {
    const startedAt = performance.now();
    const hasNewEntries = this.#hasNewEntries;
    this.#hasNewEntries = false;
    for (const waiting of [...this.#waiting]) {
      const isDue = startedAt >= waiting.until;
      if (!isDue && !hasNewEntries) continue;
      if (this.#tryRespond(waiting, isDue)) this.#waiting.delete(waiting);
    }
    this.#nextScanAt = startedAt + (performance.now() - startedAt) / SCAN_SHARE;
    clearTimeout(this.#timer);
    const isNeeded = this.#waiting.size > 0;
    this.#timer = isNeeded ? setTimeout(this.#check, WAIT_MS.check).unref() : undefined;
  };

  #tryRespond(waiting: Waiting, isDue: boolean): boolean {
    const { request, respond, after } = waiting;
    const bytesMax = request.prefix === "" ? 1 : SLICE_BYTES_MAX;
    // A late report of the consumer would undo a newer one, or the consumer's removal.
    const result = this.#host.readJournal({ ...request, after, bytesMax, consumer: "" });
    const hasMore =
      !!result && (result.entries.length > 0 || result.hasMore || result.from > after);
    if (result !== undefined && !hasMore && !isDue) {
      waiting.after = result.upTo;
      return false;
    }
    respond(result && this.#response(request, endOfWait(request, result, hasMore)));
    return true;
  }

  #response({ id }: JournalRequest, result: JournalResult): JournalResponse {
    const { epoch } = this.#host.layout();
    return { kind: "journal-response", id, epoch, grantedPrefix: "", ...result };
  }
}
