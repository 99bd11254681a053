/**
 * Reads the response to one request of a key listing. See docs/internals/listings.md.
 *
 * A page is read in short turns, so that neither its size nor the number of a scan's round trips
 * depends on the speed of the node. This file has no clock or timer, and the simulator uses it too.
 */
import type { Instant } from "../../core/base/instant.ts";
import { binaryToBytes, bytesToBinary } from "../../core/base/utf8.ts";
import type { UnmergedEntry } from "../../core/commit-log/commit-logs.ts";
import type { HeldRows } from "../../core/commit-log/logged-intents.ts";
import { decodeHintRow } from "../../core/dynamo/handoff/hint-row.ts";
import { HINT_PARTITIONS } from "../../core/dynamo/handoff/hint-store.ts";
import { type Catalogue, isReserved } from "../../core/model/buckets/catalogue.ts";
import { recordMetadataAt } from "../../core/model/causality/record-metadata.ts";
import { onlyValueOf } from "../../core/model/causality/simple-overwrite.ts";
import { bucketOf, type Key } from "../../core/model/keys/key.ts";
import { isSelected } from "../../core/model/keys/tuple.ts";
import { DAMAGED, type RangeRow, SMALL_ROW_BYTES } from "../../core/storage/engine.ts";
import { listingPosition, parseListingPosition } from "../../core/storage/key-listing.ts";
import { listRows, selectsBucket } from "../../core/storage/list-rows.ts";
import { recordBytesOf } from "../../core/storage/row.ts";
import type {
  BulkKeysRequest,
  BulkRejectionReason,
  BulkRowsResponse,
  ListedRecord,
} from "../../core/wire/bulk-codec.ts";
import type { Host } from "../runtime/host.ts";
import { HOLD_WAIT_MS } from "./held-rows.ts";

export interface ListingHost extends Pick<
  Host,
  "id" | "layout" | "rows" | "isSoleReplica" | "wallMs"
> {
  readonly subsystems: Pick<Host["subsystems"], "logs" | "layouts">;
}

/** A page gets no further turn beyond these. They bound its delay and its memory. */
const PAGE_MAX = { turns: 16, bytes: 256 * 1024 };

export class ListedPage {
  readonly #host: ListingHost;
  readonly #request: BulkKeysRequest;
  readonly #arrivedAt: Instant;
  /** The holds and the entries from before the request. Later ones cannot starve it. */
  readonly #held: () => readonly HeldRows[];
  readonly #entries: readonly UnmergedEntry[];
  readonly #records: ListedRecord[] = [];
  readonly #damaged: Key[] = [];
  #awaited: UnmergedEntry | undefined = undefined;
  #position: string;
  #turns = 0;
  #bytes = 0;

  /** A page that continues a partition waits too, because other nodes may have served the last. */
  constructor(now: Instant, host: ListingHost, request: BulkKeysRequest) {
    const [{ logs }, { isHinted, partitions, prefix }] = [host.subsystems, request];
    this.#host = host;
    this.#request = request;
    this.#arrivedAt = now;
    this.#position = bytesToBinary(request.position);
    this.#held = logs.watchHolds((bucket) => !isHinted && selectsBucket(prefix, bucket));
    this.#entries = isHinted ? [] : partitions.flatMap((each) => logs.unmergedEntry(each) ?? []);
  }

  isWaiting(now: Instant): boolean {
    if (awaitsMerge(this.#host, now, this.#awaited)) return true;
    if (now >= this.#arrivedAt + HOLD_WAIT_MS) return false;
    return this.#held().some(({ partition }) => partition === this.#firstPartition);
  }

  /**
   * Runs one turn, and returns undefined if the page needs another. The page ends before a
   * partition that must be refused, unless that is the first.
   */
  read(now: Instant, isTimeUp: () => boolean): BulkRowsResponse | BulkRejectionReason | undefined {
    const [host, request, first] = [this.#host, this.#request, this.#firstPartition];
    const [{ id, isHinted, prefix }, { rows }] = [request, host];
    const { catalogue, partitioner } = host.layout();
    const refusal = first === undefined ? undefined : this.#refusalOf(first);
    if (refusal !== undefined) return refusal;
    if (rows === undefined || (!isHinted && catalogue.isFenced(bucketOf(prefix)))) return "busy";
    let isPaused = false;
    const source = {
      rows,
      open: (partition: number): number | undefined => {
        if (this.#refusalOf(partition) !== undefined) return undefined;
        return isHinted ? HINT_PARTITIONS + partition : partition;
      },
      isMisplaced: partitioner.isMisplaced.bind(partitioner),
      isTimeUp: () => (isPaused = isTimeUp()),
    };
    const limit = request.limit - this.#records.length - this.#damaged.length;
    const listed = listRows(source, { ...request, limit }, this.#position);
    if (rows.hasRangeFailed === true) return "damaged";
    // Rule L49: The entry may be acknowledged, and the other listed replicas may never have had it.
    this.#awaited = this.#entries.find((entry) => this.#changesPage(entry, listed.next));
    if (this.#awaited !== undefined) return undefined;
    const wallMs = host.wallMs();
    for (const row of listed.rows) this.#add(row, wallMs);
    this.#position = listed.next;
    if (isPaused && ++this.#turns < PAGE_MAX.turns && this.#bytes < PAGE_MAX.bytes) {
      return undefined;
    }
    return {
      kind: "rows-response",
      id,
      isStrict: !catalogue.rules(bucketOf(prefix)).isSloppy,
      msSinceSkip: isHinted ? undefined : host.subsystems.logs.msSinceSkip(now),
      next: binaryToBytes(listed.next),
      damaged: this.#damaged,
      records: this.#records,
    };
  }

  get #firstPartition(): number | undefined {
    const { partition } = parseListingPosition(this.#position);
    return this.#request.partitions.find((each) => each >= partition);
  }

  #refusalOf(partition: number): BulkRejectionReason | undefined {
    const refusal = refusalOf(this.#host, partition, this.#request);
    if (refusal !== undefined) return refusal;
    // Rule X11: The rows may lack a transaction that has been acknowledged.
    if (this.#held().some((each) => each.partition === partition)) return "unfinished-transaction";
    const isOverdue =
      this.#awaited?.partition === partition && isUnmerged(this.#host, this.#awaited);
    return isOverdue ? "unmerged-entry" : undefined;
  }

  /** Whether the entry has yet to write a selected key between the position and `end`. */
  #changesPage(entry: UnmergedEntry, end: string): boolean {
    const isOnPage = ({ key }: { readonly key: Key }): boolean => {
      if (!isSelected(key, this.#request.prefix) || isReserved(key)) return false;
      const position = listingPosition(entry.partition, key);
      return position >= this.#position && (end === "" || position < end);
    };
    return isUnmerged(this.#host, entry) && entry.rows.some(isOnPage);
  }

  #add({ key, row }: RangeRow, wallMs: number): void {
    if (row === DAMAGED) return void this.#damaged.push(key);
    const { isHinted, withValues } = this.#request;
    const record = isHinted ? decodeHintRow(row)?.record : recordBytesOf(row);
    if (record === undefined) return;
    const isWanted = withValues && !isHinted && row.length < SMALL_ROW_BYTES;
    const only = isWanted && this.#mayListValue(key) && onlyValueOf(record, wallMs);
    const metadata = recordMetadataAt(record, wallMs);
    this.#records.push(
      only ? { key, record: metadata, value: only.value } : { key, record: metadata },
    );
    this.#bytes += key.length + row.length;
  }

  #mayListValue(key: Key): boolean {
    const { ownersEach, catalogue, partitioner } = this.#host.layout();
    if (ownersEach === 1) return this.#host.isSoleReplica(key);
    if (!catalogue.rulesOf(key).isLinearizable || catalogue.isClosed(key)) return false;
    // Rule L50: The owners could otherwise agree on a value that a chosen entry has replaced.
    return this.#host.subsystems.logs.hasVotedRows(partitioner.of(key));
  }
}

/** Whether a read should still wait for an entry that it has found at its arrival. */
export function awaitsMerge(
  host: ListingHost,
  now: Instant,
  entry: UnmergedEntry | undefined,
): boolean {
  return entry !== undefined && now < entry.dueAt && isUnmerged(host, entry);
}

function isUnmerged({ subsystems }: ListingHost, { partition, sequence }: UnmergedEntry): boolean {
  return subsystems.logs.unmergedEntry(partition)?.sequence === sequence;
}

/** Returns the reason why the node cannot serve a partition to a client with this epoch. */
export function refusalOf(
  host: ListingHost,
  partition: number,
  { epoch, isHinted = false }: { readonly epoch: number; readonly isHinted?: boolean | undefined },
): BulkRejectionReason | undefined {
  const layout = host.layout();
  if (partition >= layout.partitionCount) return "not-owner";
  // Any node may store hints for a partition, even if it is not an owner.
  if (!isHinted && !layout.isOwner(host.id, partition)) return "not-owner";
  if (layout.epochOf(partition) > epoch) return "stale-epoch";
  // The client's layout may have switched a bucket, whose new rows this node would leave out.
  if (epoch > layout.epoch && hasFencedMove(layout.catalogue)) return "stale-epoch";
  return !isHinted && host.subsystems.layouts.isRefilling(partition) ? "refilling" : undefined;
}

function hasFencedMove({ moves }: Catalogue): boolean {
  return [...moves.values()].some(({ stage }) => stage === "fenced");
}
