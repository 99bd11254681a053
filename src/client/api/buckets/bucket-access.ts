/** The state of one bucket handle, and the reads that the classes of both kinds are built on. */
import { isLocalLevel } from "../../../core/model/buckets/level.ts";
import { AssertionFailure } from "../../../core/base/assert.ts";
import { isEmptySealedContext } from "../../../core/model/causality/context-token.ts";
import type { LocalValue } from "../../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { type BucketKind } from "../../../core/model/buckets/catalogue.ts";
import { catalogueOf } from "../../request/declared-settings.ts";
import type { SuccessOutcome } from "../../request/call.ts";
import { closed } from "../../request/call.ts";
import type { CallOptions, GetOptions, PutOptions } from "../../request/call-options.ts";
import { checkOptions, invalidOption } from "../../request/call-options.ts";
import type { Codec } from "../../request/codec.ts";
import { decodeWith, encodeWith } from "../../request/codec.ts";
import { Context, contextBytes } from "../../request/context.ts";
import { GrammeError, levelMismatch } from "../../request/gramme-error.ts";
import { readListedValue, type ListedRead, NEVER_SEEN } from "../listed-value.ts";
import { fencingTokenOf, receiptOf } from "../../request/receipt.ts";
import type { Resolver } from "../../request/resolver.ts";
import { resolveWith } from "../../request/resolver.ts";
import {
  checkScanOptions,
  GONE,
  Scan,
  type ScanDeps,
  type ScanOptions,
  type ScanPages,
} from "../scan.ts";
import type { Siblings, Versioned } from "../single-key.ts";
import {
  type BucketRef,
  type KeyRef,
  keyRequest,
  readLocally,
  readyFor,
  sendRequest,
  startCall,
} from "../key-request.ts";
import { ValueReads } from "../../request/unknown-fields.ts";
import type { UserKey } from "../../request/user-key.ts";
import { toFullKey } from "../../request/user-key.ts";
import type { IndexSource } from "../indexes/index-contract.ts";
import { formatVersion } from "../../../core/model/crdt/key-version.ts";
import { versionIn } from "../../request/key-version.ts";
import { isInCallback, refuseInCallback } from "../../request/running-callback.ts";

import type { Declaration } from "./declaration.ts";
import type { StoreScope } from "../store-scope.ts";

export interface AccessParts<V> {
  readonly scope: StoreScope;
  readonly name: string;
  readonly codec: Codec<V, unknown>;
  readonly merge?: Resolver<V> | undefined;
  /** Without one, the handle follows the kind in the catalogue, and declares nothing. */
  readonly declaration?: Declaration | undefined;
}

/** The reads that have found unknown fields, by the context that they have returned. */
const READS_BY_CONTEXT = new WeakMap<Context, ValueReads>();

export class BucketAccess<V> {
  readonly scope: StoreScope;
  readonly name: string;
  readonly codec: Codec<V, unknown>;
  readonly merge: Resolver<V> | undefined;
  readonly bucket: BucketRef;
  readonly #declaration: Declaration | undefined;

  constructor({ scope, name, codec, merge, declaration }: AccessParts<V>) {
    this.scope = scope;
    this.name = name;
    this.codec = codec;
    this.merge = merge;
    this.bucket = { scope, declaration };
    this.#declaration = declaration;
  }

  get kind(): BucketKind {
    return this.#declaration?.kind ?? catalogueOf(this.scope.backend).kindOf(this.name);
  }

  /** Whether the bucket is linearizable now. Its kind may have changed since it was opened. */
  get isLinearizable(): boolean {
    const kind = this.scope.backend.layout?.()?.catalogue.kindOf(this.name) ?? this.kind;
    return kind === "linearizable";
  }

  get keepsSiblings(): boolean {
    const isStated = this.#declaration?.stated.conflicts === "siblings";
    return isStated || catalogueOf(this.scope.backend).rules(this.name).keepsSiblings;
  }

  /** See {@link Declaration.ready}. */
  ready(options: CallOptions): Promise<void> | undefined {
    return this.#declaration?.ready(options);
  }

  /** Like `ready`, for a scan or an index query, which must not overtake the calls that wait. */
  #readyToList(options: CallOptions): Promise<void> | undefined {
    return readyFor(this.bucket, this.scope.holds?.waitOf(this.name), options);
  }

  /** See {@link Declaration.verify}. */
  verify(): void {
    this.#declaration?.verify();
  }

  /** Like `ready`, but only for a handle that has settings to declare. */
  declare(): Promise<void> | undefined {
    return this.#declaration?.hasSettings === true ? this.ready({}) : undefined;
  }

  withoutDeclaration(): BucketAccess<V> {
    const { scope, name, codec, merge } = this;
    return new BucketAccess({ scope, name, codec, merge });
  }

  /** Returns this handle for the last requests of a worker, which a closing store still sends. */
  whileClosing(): BucketAccess<V> {
    const scope = { ...this.scope, isClosed: false };
    return new BucketAccess({ ...(this as AccessParts<V>), scope, declaration: this.#declaration });
  }

  ref(key: UserKey): KeyRef {
    return { scope: this.scope, declaration: this.#declaration, key: toFullKey(this.name, key) };
  }

  indexSource(): IndexSource<V> {
    const decode = (siblings: readonly Uint8Array[], key: Key): V => this.resolve(siblings, key);
    return {
      bucket: this.name,
      ref: this.bucket,
      ready: (options) => this.#readyToList(options),
      rows: () => this.journals().rows,
      read: (key, options) => {
        const ref = { ...this.bucket, key };
        const found = readLocally(ref, options);
        if (found) {
          return Promise.resolve({
            siblings: [found.value],
            version: formatVersion(found.version),
          });
        }
        return sendRequest(ref, { operation: "get" }, options, (done) => {
          if (done.kind !== "found") return undefined;
          return { siblings: done.siblings.map(({ value }) => value), version: versionIn(done)! };
        }).catch((error: unknown) => {
          if (!GrammeError.is(error, "WRONG_TYPE")) throw error;
          return undefined;
        });
      },
      codec: this.codec,
      decode,
      encoded: (siblings, key) => {
        if (siblings.length === 1 || this.merge === undefined) return siblings[0]!;
        try {
          return encodeWith(this.codec, decode(siblings, key), key);
        } catch (error) {
          // The match then throws when its value is read.
          if (GrammeError.is(error, "CODEC_FAILED")) return siblings[0]!;
          throw error;
        }
      },
    };
  }

  resolve(siblings: readonly Uint8Array[], key: Key): V {
    const used = this.merge === undefined ? siblings.slice(0, 1) : siblings;
    const values = used.map((value) => decodeWith(this.codec, value, key));
    return this.fold(values, key) as V;
  }

  journals(): NonNullable<StoreScope["journals"]> {
    const { journals, isClosed } = this.scope;
    toFullKey(this.name, "any");
    if (isClosed) throw closed();
    if (journals === undefined) throw scanUnsupported();
    return journals;
  }

  scan<Item>(
    options: ScanOptions,
    read: ScanDeps<Item>["read"],
    listed: ScanDeps<Item>["listed"] = {},
    skipsCounters?: boolean,
  ): Scan<Item> {
    const { pages, backend } = this.scope;
    checkScanOptions(options);
    if (pages === undefined) throw scanUnsupported();
    const assertOpen = (): void => {
      refuseInCallback(this.name);
      if (this.scope.isClosed) throw closed();
      if (options.r !== undefined && this.kind === "linearizable") throw levelMismatch(this.name);
    };
    const ready = (): Promise<void> | undefined => this.#readyToList({ signal: options.signal });
    const page: ScanPages["page"] = async (request) => {
      const found = await pages.page(request);
      this.verify();
      return found;
    };
    return new Scan(
      {
        pages: { page },
        bucket: this.name,
        backend,
        listed,
        skipsCounters,
        read,
        assertOpen,
        ready,
      },
      options,
    );
  }

  getLocal(key: UserKey): Promise<V | undefined> | undefined {
    if (this.scope.backend.readLocal === undefined || isInCallback()) return undefined;
    let ref: KeyRef;
    let found: LocalValue;
    try {
      found = readLocally((ref = this.ref(key)), {});
    } catch {
      // The request reports the invalid key, or the other kind of the bucket.
      return undefined;
    }
    if (found === undefined) return undefined;
    return new Promise((resolve) => {
      resolve(found ? decodeWith(this.codec, found.value, ref.key) : undefined);
    });
  }

  get<T>(
    key: UserKey,
    options: GetOptions | undefined,
    read: (done: SuccessOutcome, request: ClientRequest) => T,
  ): Promise<T> {
    return new Promise((resolve, reject) => {
      const checked = checkOptions("get", options);
      const at = toFullKey(this.name, key);
      // The node need not seal a context for a caller that wants only the value.
      const ignoresContext = read === this.readValue;
      const request = keyRequest(at, { operation: "get", ignoresContext }, checked);
      startCall(this.bucket, request, checked, { read, resolve, reject });
    });
  }

  async getVersioned(key: UserKey, options?: GetOptions): Promise<Versioned<V>> {
    const { values, version, fencingToken } = await this.get(key, options, this.readSiblings);
    return { value: values[0], version, fencingToken };
  }

  /** Returns the read level of a call or of the bucket, if it excludes other regions. */
  localLevel({ r, consistency }: Pick<GetOptions, "r" | "consistency">): GetOptions["r"] {
    const layout = this.scope.backend.layout?.();
    if (layout === undefined || layout.regions.length < 2 || this.isLinearizable) {
      return undefined;
    }
    const level = r ?? consistency ?? layout.catalogue.get(this.name)?.r;
    return isLocalLevel(level) ? level : undefined;
  }

  /** Reads a key that a listing has returned. `readFound` gets only outcomes that have a value. */
  listed<T>(
    key: Key,
    options: GetOptions,
    readFound: (done: SuccessOutcome, request: ClientRequest) => T,
  ): Promise<T | typeof GONE> {
    const r = this.localLevel(options);
    const read = (done: SuccessOutcome, request: ClientRequest): ListedRead<T> => {
      if (done.kind !== "not-found") return readFound(done, request);
      return !this.isLinearizable && isEmptySealedContext(done.context) ? NEVER_SEEN : GONE;
    };
    return readListedValue(r === undefined ? options : { ...options, r }, (getOptions) => {
      return new Promise<ListedRead<T>>((resolve, reject) => {
        const request = keyRequest(key, { operation: "get" }, getOptions);
        startCall(this.bucket, request, getOptions, { read, resolve, reject });
      });
    });
  }

  /** The outcome readers are created once per bucket, which avoids a closure per call. */
  readonly readValue = (done: SuccessOutcome, { key }: ClientRequest): V | undefined => {
    if (done.kind === "not-found") return undefined;
    if (done.kind !== "found") return unexpectedOutcome(done);
    const { siblings } = done;
    if (siblings.length === 1 || this.merge === undefined) {
      return decodeWith(this.codec, siblings[0]!.value, key);
    }
    return this.resolve(
      siblings.map(({ value }) => value),
      key,
    );
  };

  readonly readSiblings = (done: SuccessOutcome, { key }: ClientRequest): Siblings<V> => {
    if (done.kind !== "found" && done.kind !== "not-found") return unexpectedOutcome(done);
    const siblings = done.kind === "found" ? done.siblings.map(({ value }) => value) : [];
    const reads = new ValueReads();
    const values = reads.decode(this.codec, siblings, key);
    const [context, receipt] = [new Context(done.context), receiptOf(done.receipt)];
    if (reads.unknown.size > 0) {
      READS_BY_CONTEXT.set(context, reads);
      this.scope.bucketsWithUnknownFields?.add(this.name);
    }
    const fencingToken = fencingTokenOf(done);
    const read = { values, context, version: versionIn(done)!, receipt };
    return fencingToken === undefined ? read : { ...read, fencingToken };
  };

  /**
   * A put without a context adds a sibling, which a resolver merges with the old value. Its caller
   * most likely wants to replace that value, so a handle with a resolver needs `asSibling` for it.
   */
  checkPut(context: Context | undefined, asSibling: boolean | undefined): void {
    if (asSibling === true && this.keepsSiblings) return;
    if (asSibling !== undefined && asSibling !== false) {
      throw invalidOption("asSibling", "omitted, or true under the rule siblings", asSibling);
    }
    if (this.merge === undefined || contextBytes(context).length > 0) return;
    const problem =
      `bucket ${this.name} has a resolver, so a put without a context ` +
      "would add a sibling and replace nothing";
    const remedy =
      "Use update to change the value, or pass the context of getSiblings or asSibling: true";
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  }

  /**
   * Encodes the value of a put, with the unknown fields of the value that its context or version
   * names. A version is only a text, so that value must be read again.
   */
  encodePut(key: Key, value: unknown, options: PutOptions): Uint8Array | Promise<Uint8Array> {
    const { codec, scope } = this;
    const { context, ifVersion, signal, timeoutMs } = options;
    const read = context && READS_BY_CONTEXT.get(context);
    if (read) return read.encode(codec, value, key);
    const encoded = encodeWith(codec, value, key);
    if (ifVersion === undefined || !scope.bucketsWithUnknownFields?.has(this.name)) return encoded;
    const reads = new ValueReads();
    return this.indexSource()
      .read(key, { signal, timeoutMs })
      .then((stored) => stored?.version === ifVersion && reads.decode(codec, stored.siblings, key))
      .catch((error: unknown) => {
        // A put may replace a value that the codec rejects.
        if (!GrammeError.is(error, "CODEC_FAILED")) throw error;
      })
      .then(() => reads.addTo(encoded, codec, value, key));
  }

  fold(siblings: readonly V[], key: Key): V | undefined {
    if (siblings.length < 2 || this.merge === undefined) return siblings[0];
    return resolveWith(this.merge, siblings, key);
  }
}

export function unexpectedOutcome(done: SuccessOutcome): never {
  throw new AssertionFailure(`unexpected outcome ${done.kind} for this request`);
}

function scanUnsupported(): GrammeError {
  const remedy = "Use a store from open() or connect() for scans, indexes and change feeds";
  const problem = "a Kademlia client or a simulated store cannot list or watch keys";
  return new GrammeError("INVALID_ARGUMENT", problem, { remedy });
}
