/**
 * The persistent state of an overlay node. It uses the directory lock and the engines of a cluster
 * node.
 *
 *     DIR/overlay-node               the node id and the overlay's name, on one line
 *     DIR/addresses-0, addresses-1   the addresses of the node's neighbors
 *     DIR/log/ · rocksdb/ · lmdb/    one row per record, in partition 0
 *
 *     key   "overlay/" | key id (20 bytes)
 *     row   format u8 | expiry u48, in Unix milliseconds | record
 *
 * The directory holds no actor, because each boot writes under a new one. A copied or restored
 * directory therefore cannot cause a dot to be reused.
 */
import { randomBytes } from "node:crypto";
import { ByteReader, ByteWriter } from "../../core/base/bytes.ts";
import { utf8Decode, utf8Encode } from "../../core/base/utf8.ts";
import { OVERLAY_ID_BYTES, type OverlayId } from "../../core/kademlia/overlay-id.ts";
import type { PersistedRecord, RecordDisk } from "../../core/kademlia/record-store.ts";
import { decodeRecord } from "../../core/model/causality/record-codec.ts";
import { type Key, keyOf, userKeyOf } from "../../core/model/ring/key.ts";
import { type NodeId, nodeId } from "../../core/model/ring/node-id.ts";
import { UNREADABLE } from "../../core/storage/disk.ts";
import type { Engine, EngineEvents } from "../../core/storage/engine.ts";
import { PartitionCursor } from "../../core/storage/partition-cursor.ts";
import { AddressFile } from "./address-file.ts";
import { discardConversion } from "./conversion-directory.ts";
import {
  awaitDiskWrite,
  type DataDirectory,
  OVERLAY_NODE_FILE,
  openDataDirectory,
} from "./data-directory.ts";
import { DirectoryError } from "./directory-error.ts";
import { enginePath, rejectOtherEngines } from "./node-storage.ts";
import { type OpenedEngine, openEngine } from "./open-engine.ts";
import type { StorageSettings } from "./storage-settings.ts";
import { storedEngines } from "./stored-engines.ts";

const NODE_LINE = /^([0-9a-f]{40}) ([A-Za-z0-9._-]+)\n$/;
const NODE_FILE_BYTES_MAX = 256;
const PARTITION = 0;
const BUCKET = "overlay";
const ROW_FORMAT = 1;
const ROW_HEADER_BYTES = 7;
const SCAN_ROWS = 1_024;
/** The token of writes whose result is not reported. The tokens of `RecordStore` start at 1. */
const NO_TOKEN = 0;

/** Returns a new random node id. */
export function randomOverlayNodeId(): NodeId {
  return nodeId(randomBytes(OVERLAY_ID_BYTES).toString("hex"));
}

export class OverlayStorage implements RecordDisk {
  readonly settings: StorageSettings;
  readonly node: NodeId;
  readonly #directory: DataDirectory;
  readonly #opened: OpenedEngine;
  readonly #addresses: AddressFile;
  #engine: Engine | undefined = undefined;
  #damagedRows = 0;
  #hasFailed = false;
  #closing: Promise<void> | undefined = undefined;

  private constructor(
    settings: StorageSettings,
    node: NodeId,
    directory: DataDirectory,
    opened: OpenedEngine,
  ) {
    this.settings = settings;
    this.node = node;
    this.#directory = directory;
    this.#opened = opened;
    this.#addresses = new AddressFile(directory.disk);
  }

  /** `name` is the overlay's name. Rejects with a DirectoryError or a MissingPackageError. */
  static async open(settings: StorageSettings, name: string): Promise<OverlayStorage> {
    const directory = await openDataDirectory(settings.dir);
    try {
      rejectClusterData(directory);
      rejectOtherEngines(directory.path, settings);
      const node = await loadNodeId(directory, name);
      await discardConversion(directory.path);
      const opened = await openEngine(enginePath(directory, settings), settings);
      return new OverlayStorage(settings, node, directory, opened);
    } catch (error) {
      await new Promise((resolve) => directory.close(resolve));
      throw DirectoryError.of(directory.path, "read it", error);
    }
  }

  /** A description of the problems found in the stored records, or an empty string. */
  get findings(): string {
    const count = this.#damagedRows;
    const discarded = count === 0 ? "" : `unreadable records discarded: ${count}`;
    return [this.#opened.findings, discarded].filter((part) => part !== "").join("; ");
  }

  /** The addresses that were passed to `storeNeighbors`, in this boot or an earlier one. */
  get addresses(): readonly string[] {
    return this.#addresses.addresses;
  }

  /** The entries are named by position, so that the file stays as short as the longest list. */
  storeNeighbors(addresses: readonly string[]): void {
    for (const [index, address] of addresses.entries()) {
      this.#addresses.storeAddress(`${index}`, address);
    }
  }

  /**
   * Starts the engine and returns the stored records. Call it once. It removes expired rows, and
   * also unreadable ones, which would never expire. Throws a DirectoryError for a newer format.
   */
  start(events: EngineEvents): readonly PersistedRecord[] {
    const engine = this.#opened.start({
      completed: (token, result) => {
        if (token !== NO_TOKEN) events.completed(token, result);
      },
      failed: (problem) => {
        this.#hasFailed = true;
        events.failed(`${problem} (data directory ${this.#directory.path})`);
      },
    });
    this.#engine = engine;
    const records: PersistedRecord[] = [];
    const expired: Key[] = [];
    const unreadable: Key[] = [];
    for (const cursor = new PartitionCursor(engine, PARTITION); !cursor.isDone;) {
      const { entries, damaged } = cursor.read(SCAN_ROWS);
      unreadable.push(...damaged);
      for (const { key, row } of entries) {
        const record = this.#decode(key, row);
        if (record === undefined) unreadable.push(key);
        else if (record.remainingMs <= 0) expired.push(key);
        else records.push(record);
      }
    }
    this.#damagedRows = unreadable.length;
    for (const key of [...expired, ...unreadable]) this.#write(key, undefined, NO_TOKEN);
    return records;
  }

  save({ keyId, bytes, remainingMs }: PersistedRecord, token: number): void {
    const writer = new ByteWriter(ROW_HEADER_BYTES + bytes.length);
    writer.u8(ROW_FORMAT);
    writer.u48(Date.now() + Math.ceil(remainingMs));
    writer.raw(bytes);
    this.#write(keyOf(BUCKET, keyId), writer.finish(), token);
  }

  remove(keyId: OverlayId): void {
    this.#write(keyOf(BUCKET, keyId), undefined, NO_TOKEN);
  }

  /** See `Engine.flush`. */
  flush(): void {
    this.#engine!.flush();
  }

  /** Completes the pending writes and releases the lock. Only the first call has an effect. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const engine = this.#hasFailed ? undefined : this.#engine;
    if (engine !== undefined) await new Promise<void>((resolve) => engine.close(resolve));
    await Promise.all([this.#opened.close(), this.#addresses.close()]);
    await new Promise((resolve) => this.#directory.close(resolve));
  }

  #write(key: Key, row: Uint8Array | undefined, token: number): void {
    this.#engine!.write([{ partition: PARTITION, key, row }], token);
  }

  /** Returns undefined for an invalid row. */
  #decode(key: Key, row: Uint8Array): PersistedRecord | undefined {
    const reader = new ByteReader(row);
    const format = reader.u8();
    if (format > ROW_FORMAT) {
      const problem = `it has records of format ${format}, which is newer than ${ROW_FORMAT}`;
      throw new DirectoryError(this.#directory.path, problem, "upgrade gramme");
    }
    const remainingMs = reader.u48() - Date.now();
    const keyId = userKeyOf(key) as OverlayId;
    // Copy the bytes, because a row may share a large buffer with others.
    const bytes = new Uint8Array(row.subarray(ROW_HEADER_BYTES));
    const isValid = keyId.length === OVERLAY_ID_BYTES && decodeRecord(bytes) !== undefined;
    return isValid ? { keyId, bytes, remainingMs } : undefined;
  }
}

function rejectClusterData({ path, identityFile }: DataDirectory): void {
  if (identityFile.stored.kind === "nothing") return;
  const hint = "use another directory for the Kademlia overlay node";
  throw new DirectoryError(path, "it belongs to a cluster node", hint);
}

/**
 * Creates an id only if there are no rows. The id is written before the engine opens, so rows
 * without a valid file may belong to another overlay or to a cluster node.
 */
async function loadNodeId({ disk, path }: DataDirectory, name: string): Promise<NodeId> {
  const bytes = disk.read(OVERLAY_NODE_FILE, 0, NODE_FILE_BYTES_MAX);
  const text = bytes === UNREADABLE ? "" : (utf8Decode(bytes) ?? "");
  const [, storedId, storedName] = NODE_LINE.exec(text) ?? [];
  if (storedId !== undefined) {
    if (storedName === name) return nodeId(storedId);
    const problem = `it belongs to the Kademlia overlay ${storedName}, not to ${name}`;
    throw new DirectoryError(path, problem, `use --name ${storedName}, or another directory`);
  }
  if (storedEngines(path).length > 0) {
    const file = `its file ${OVERLAY_NODE_FILE} is missing, invalid or unreadable`;
    const hint =
      "check the disk and restore that file from a backup, or start with an empty directory, " +
      "to which the other replicas send their records";
    throw new DirectoryError(path, `it has stored rows, but ${file}`, hint);
  }
  const node = randomOverlayNodeId();
  const line = utf8Encode(`${node} ${name}\n`);
  await awaitDiskWrite(path, "the node id", (done) => disk.remove(OVERLAY_NODE_FILE, 0, done));
  await awaitDiskWrite(path, "the node id", (done) => disk.append(OVERLAY_NODE_FILE, [line], done));
  await awaitDiskWrite(path, "the node id", (done) => disk.sync(OVERLAY_NODE_FILE, done));
  return node;
}
