/**
 * Persists the last known addresses of the other members, so that a node can find its cluster when
 * all seeds are gone.
 *
 *     gramme addresses 7          write counter
 *     n2 db2:7400 10.0.0.8:7400   a name is followed by the IP address that the member last used
 *     n3 10.0.0.9:7400
 *     sum 5f1c03aa                checksum of the lines above
 *
 * Two files are rewritten alternately, so the previous version survives an interrupted write. The
 * contents are only a cache: an unreadable file is ignored, a full disk leaves an older version,
 * and the handshake verifies which node is at an address.
 */
import { hash32OfString } from "../../../core/base/hashes/hash.ts";
import { utf8Decode, utf8Encode } from "../../../core/base/utf8.ts";
import { LAYOUT_NODES_MAX } from "../../../core/model/ring/layout.ts";
import { type AppendResult, type Disk, UNREADABLE } from "../../../core/storage/disk.ts";
import type { StoredEndpoint } from "../../../net/tcp/address.ts";
import { type DataDirectory, awaitDiskWrite } from "./data-directory.ts";

const FILES = ["addresses-0", "addresses-1"] as const;
const BYTES_MAX = 1024 * 1024;
const CHECKSUM_SEED = 0x6164_6472;
const FILE_PATTERN =
  /^gramme addresses ([0-9]{1,15})\n((?:[A-Za-z0-9._~-]{1,64}(?: [\x21-\x7e]{1,255}){1,2}\n)*)$/;
const CHECKSUM_LINE = /^sum ([0-9a-f]{8})\n$/;
const CHECKSUM_LINE_LENGTH = "sum 00000000\n".length;

interface AddressSnapshot {
  readonly count: number;
  readonly addresses: Map<string, readonly string[]>;
}

export class AddressFile {
  readonly #disk: Disk;
  /** The address and optional endpoint by member ID, in the order of their last change. */
  readonly #addresses: Map<string, readonly string[]>;
  #count: number;
  #isDirty = false;
  #isWriting = false;
  #isClosed = false;
  #onIdle: () => void = () => {};

  constructor(disk: Disk) {
    const [one, other] = FILES.map((file) => readSnapshot(disk, file));
    const last = (one?.count ?? -1) > (other?.count ?? -1) ? one : other;
    this.#disk = disk;
    this.#addresses = last?.addresses ?? new Map();
    this.#count = last?.count ?? 0;
  }

  get addresses(): readonly string[] {
    return [...this.#addresses.values()].map(([address]) => address!);
  }

  get endpoints(): readonly StoredEndpoint[] {
    return [...this.#addresses.values()].flatMap(([advertised, endpoint]) =>
      endpoint === undefined ? [] : { endpoint, advertised: advertised! },
    );
  }

  dropAddresses(members: readonly string[]): void {
    if (this.#isClosed) return;
    for (const member of members) if (this.#addresses.delete(member)) this.#isDirty = true;
    this.#write();
  }

  storeAddress(member: string, address: string, endpoint?: string): void {
    const entry = endpoint === undefined ? [address] : [address, endpoint];
    if (this.#isClosed || this.#addresses.get(member)?.join(" ") === entry.join(" ")) return;
    this.#addresses.delete(member);
    this.#addresses.set(member, entry);
    if (this.#addresses.size > LAYOUT_NODES_MAX) {
      for (const [oldest] of this.#addresses) {
        this.#addresses.delete(oldest);
        break;
      }
    }
    this.#isDirty = true;
    this.#write();
  }

  /** Stops further writes, and resolves when the current one has finished. */
  close(): Promise<void> {
    this.#isClosed = true;
    return new Promise((resolve) => {
      this.#onIdle = resolve;
      if (!this.#isWriting) resolve();
    });
  }

  /** Writes one file at a time. Changes made during a write go into the next one. */
  #write(): void {
    if (this.#isWriting || !this.#isDirty) return;
    this.#isWriting = true;
    this.#isDirty = false;
    this.#count++;
    const file = FILES[this.#count % FILES.length]!;
    const bytes = utf8Encode(formatSnapshot({ count: this.#count, addresses: this.#addresses }));
    const finish = (): void => this.#onWritten();
    const then = (next: () => void) => (result: AppendResult) => {
      if (result === "done") next();
      else finish();
    };
    const sync = (): void => this.#disk.sync(file, finish);
    const append = (): void => this.#disk.append(file, [bytes], then(sync));
    this.#disk.remove(file, 0, then(append));
  }

  #onWritten(): void {
    this.#isWriting = false;
    if (this.#isClosed) this.#onIdle();
    else this.#write();
  }
}

/**
 * Durably deletes the stored addresses, so that a copied directory does not contact the cluster of
 * the original, now or after a restart. Rejects with a DirectoryError.
 */
export async function deleteAddressFiles({ disk, path }: DataDirectory): Promise<void> {
  const names = new Set(disk.list().map(({ name }) => name));
  for (const file of FILES) {
    if (!names.has(file)) continue;
    await awaitDiskWrite(path, file, (done) => disk.remove(file, 0, done));
    await awaitDiskWrite(path, file, (done) => disk.sync(file, done));
  }
}

function formatSnapshot({ count, addresses }: AddressSnapshot): string {
  const lines = [...addresses].map(([member, entry]) => `${member} ${entry.join(" ")}\n`);
  const text = `gramme addresses ${count}\n${lines.join("")}`;
  return `${text}sum ${checksumOf(text)}\n`;
}

function readSnapshot(disk: Disk, file: string): AddressSnapshot | undefined {
  const bytes = disk.read(file, 0, BYTES_MAX);
  const whole = bytes === UNREADABLE ? "" : (utf8Decode(bytes) ?? "");
  const text = whole.slice(0, -CHECKSUM_LINE_LENGTH);
  const [, count, lines = ""] = FILE_PATTERN.exec(text) ?? [];
  const [, checksum] = CHECKSUM_LINE.exec(whole.slice(-CHECKSUM_LINE_LENGTH)) ?? [];
  if (count === undefined || checksum !== checksumOf(text)) return undefined;
  const rows = lines
    .split("\n")
    .slice(0, -1)
    .map((line) => line.split(" "));
  const addresses = new Map(rows.map(([member, ...entry]) => [member!, entry]));
  return { count: Number(count), addresses };
}

function checksumOf(text: string): string {
  return hash32OfString(text, CHECKSUM_SEED).toString(16).padStart(8, "0");
}
