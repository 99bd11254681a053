/**
 * Connects clients to the node's streams (see `core/stream/`), so that they can read partitions.
 *
 *     rows-request ── stream-open, stream-credit ──▶ the node's streams ─▶ blocks ─▶ outbox
 *     blocks-response ◀──────────────────────────────────────────────────────────────┘
 *
 * A node sends a client nothing but responses. The latest request of a stream therefore waits
 * briefly, and its response carries what the stream has sent meanwhile.
 */
import { SLICE_ROWS } from "../../core/base/background-scheduler.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { TRANSACTIONS_BUCKET } from "../../core/model/buckets/catalogue.ts";
import { keyspace } from "../../core/model/keys/key.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { decodeHintRow } from "../../core/dynamo/handoff/hint-row.ts";
import { HINT_PARTITIONS } from "../../core/dynamo/handoff/hint-store.ts";
import { keyOrderScanner } from "../../core/storage/key-order-scanner.ts";
import { NO_CURSOR, type PageLimits, readRowPage } from "../../core/storage/page-reader.ts";
import { rowsForBackupOf } from "../../core/protocol/transaction-rows.ts";
import { recordBytesOf } from "../../core/storage/row.ts";
import {
  NO_SENDER,
  type ReceiverMessage,
  type SenderMessage,
  type StreamOpen,
} from "../../core/stream/messages.ts";
import type { BlockSource, SourceBlock } from "../../core/stream/stream-sender.ts";
import type { BulkRowsRequest } from "../../core/wire/bulk-codec.ts";
import type { Host } from "../runtime/host.ts";

export interface BackupStreamsDeps {
  readonly host: Host;
  /** The name under which the node's streams know all clients. */
  readonly receiver: NodeId;
  readonly canServe: (request: BulkRowsRequest) => boolean;
}

type Respond = (messages: readonly SenderMessage[]) => void;

interface BackupStream {
  /** The request that has opened the stream. */
  readonly request: BulkRowsRequest;
  readonly outbox: SenderMessage[];
  outboxBytes: number;
  cursor: string;
  /** After `refused`, the client opens the stream again, and learns the reason then. */
  state: "reading" | "read" | "refused";
  waiting: { readonly respond: Respond; readonly timer: NodeJS.Timeout } | undefined;
}

const STREAMS_MAX = 64;
/** Bounds the memory for a client that grants credit, but does not fetch the blocks. */
const OUTBOX_BYTES_MAX: number = 1024 * 1024;
const WAIT_MS = 10;
/** A block ends early on a slow disk. */
const READ_MS_MAX = 4;
const KEY_KINDS = ["plain", "tuple", "chunk"] as const;

export class BackupStreams {
  readonly #deps: BackupStreamsDeps;
  /** Clients choose random IDs. */
  readonly #streams: Map<number, BackupStream> = new Map();
  #opening: BackupStream | undefined = undefined;

  constructor(deps: BackupStreamsDeps) {
    this.#deps = deps;
    deps.host.subsystems.streams.register("backup", {
      openSource: () => this.#opening && this.#sourceOf(this.#opening),
    });
  }

  /** Returns false if the node has too many streams. */
  open(request: BulkRowsRequest, message: StreamOpen, respond: Respond): boolean {
    if (!this.#streams.has(message.id) && this.#streams.size < STREAMS_MAX) {
      this.#opening = {
        request,
        cursor: message.cursor,
        outbox: [],
        outboxBytes: 0,
        state: "reading",
        waiting: undefined,
      };
      this.#pass({ ...message, subjectKind: "backup" });
      this.#opening = undefined;
    }
    const stream = this.#streams.get(message.id);
    if (stream !== undefined) this.#wait(stream, respond);
    return stream !== undefined;
  }

  receive(message: Exclude<ReceiverMessage, StreamOpen>, respond: Respond): void {
    const { id } = message;
    const stream = this.#streams.get(id);
    if (stream === undefined) {
      const isProbe = message.kind === "stream-credit" && message.isProbe;
      return respond(
        isProbe ? [{ kind: "stream-position", id, senderId: NO_SENDER, sentCount: 0 }] : [],
      );
    }
    this.#wait(stream, respond);
    this.#pass(message);
  }

  /** Takes a message of the node's streams. It is called while the node is running. */
  onSent(message: SenderMessage): void {
    const stream = this.#streams.get(message.id);
    if (stream === undefined || stream.state === "refused") return;
    stream.outbox.push(message);
    if (message.kind === "stream-block") stream.outboxBytes += message.block.length;
    if (stream.state === "read") setImmediate(() => this.#flush(stream));
  }

  #pass(payload: ReceiverMessage): void {
    this.#deps.host.receive(this.#deps.receiver, { kind: "stream", payload });
  }

  #wait(stream: BackupStream, respond: Respond): void {
    this.#flush(stream);
    stream.waiting = { respond, timer: setTimeout(() => this.#flush(stream), WAIT_MS) };
    if (stream.outboxBytes > 0) this.#flush(stream);
  }

  #flush(stream: BackupStream): void {
    const { waiting, outbox, state, request } = stream;
    if (waiting === undefined) return;
    clearTimeout(waiting.timer);
    stream.waiting = undefined;
    stream.outboxBytes = 0;
    waiting.respond(outbox.splice(0));
    // If this response is lost, the client opens the stream again.
    if (state === "read") this.#pass({ kind: "stream-close", id: request.message.id });
  }

  #sourceOf(stream: BackupStream): BlockSource {
    const { id } = stream.request.message;
    const job = this.#deps.host.subsystems.background.job("scans");
    // As in a push, this does not follow the charges of other work.
    let { readyAt } = job;
    this.#streams.set(id, stream);
    return {
      readyAt: () => (stream.outboxBytes < OUTBOX_BYTES_MAX ? readyAt : Infinity),
      read: (now, limits) => {
        const startedAt = performance.now();
        const isTimeUp = (): boolean => performance.now() >= startedAt + READ_MS_MAX;
        const block = this.#read(stream, { ...limits, isTimeUp });
        job.charge(now, (performance.now() - startedAt) * SLICE_ROWS);
        readyAt = job.readyAt;
        return block;
      },
      onClosed: () => void this.#streams.delete(id),
    };
  }

  #read(stream: BackupStream, limits: PageLimits): SourceBlock | "rejected" {
    const { host, canServe } = this.#deps;
    const { request, cursor } = stream;
    const { partition, bucket, isHinted = false } = request;
    if (host.rows === undefined || !canServe(request)) {
      stream.state = "refused";
      return "rejected";
    }
    const keyspaces =
      bucket === undefined ? undefined : KEY_KINDS.map((kind) => keyspace(bucket, kind));
    if (bucket !== undefined && host.layout().catalogue.rules(bucket).isLinearizable) {
      keyspaces?.push(keyspace(TRANSACTIONS_BUCKET, "plain"));
    }
    const stored = isHinted ? HINT_PARTITIONS + partition : partition;
    const recordOf = isHinted ? hintedRecordOf : recordBytesOf;
    const scan = keyOrderScanner(host.rows, stored, keyspaces);
    const page = readRowPage(scan, { cursor, recordOf, limits });
    if (page === "gap") return "rejected";
    const { partitioner } = host.layout();
    const damaged = page.damaged.map((key) => ({ key, record: EMPTY_BYTES }));
    const rows = [...page.records, ...damaged].filter(
      ({ key }) => !partitioner.isMisplaced(partition, key),
    );
    const isLast = page.next === NO_CURSOR;
    stream.cursor = page.next;
    if (isLast) stream.state = "read";
    return {
      rows: bucket === undefined ? rows : rowsForBackupOf(bucket, rows),
      next: page.next,
      isLast,
      isIncomplete: false,
    };
  }
}

function hintedRecordOf(row: Uint8Array): Uint8Array | undefined {
  return decodeHintRow(row)?.record;
}
