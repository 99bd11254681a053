/**
 * Checks what a bucket handle states about its bucket, before the handle's first call.
 *
 *     the cached catalogue agrees ─────────────────────────────────────────▶ the call runs
 *     it does not ─▶ refresh the layout ─▶ it agrees now ──────────────────▶ the call runs
 *                                     ├──▶ it has the other kind ──────────▶ KIND_MISMATCH
 *                                     └──▶ it lacks the handle's settings ─▶ declare them
 *
 * The cached catalogue may be outdated, so the first requests state the handle's kind, which the
 * nodes check. Later calls keep working through any change of the settings.
 */
import {
  type BucketKind,
  type BucketSettings,
  type Catalogue,
  DEFAULT_BUCKET,
} from "../../../core/model/buckets/catalogue.ts";
import { lastStartMs } from "../../../core/retry/retries.ts";
import type { RequestBackend } from "../../request/backend.ts";
import { aborted, type KindCheck } from "../../request/call.ts";
import { CallRetries } from "../../request/call-retries.ts";
import type { CallOptions } from "../../request/call-options.ts";
import { type ClientClock, SYSTEM_CLOCK } from "../../request/clock.ts";
import { catalogueOf } from "../../request/declared-settings.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { outsideCallback } from "../../request/running-callback.ts";
import { timedOut } from "../../request/time-budget.ts";
import type { ScanPages } from "../scan.ts";

/** The settings that a handle can state. A linearizable handle states at most a group. */
export interface StatedSettings extends Pick<BucketSettings, "conflicts" | "r" | "w" | "quorums"> {
  readonly kind: BucketKind;
  readonly group?: string;
}

/** Resolves once the catalogue has the stated settings. */
export type Confirm = (bucket: string, stated: StatedSettings) => Promise<void>;

export interface Declarer {
  /** Adds a bucket, with retries. It must not change one that has a kind, a group or keys. */
  declare(bucket: string, settings: BucketSettings): Promise<unknown>;
}

/** The declarations of one store. Concurrent calls share one, even through different handles. */
export class Declarations {
  readonly backend: RequestBackend;
  readonly #confirm: Confirm;
  readonly #running: Map<string, Promise<void>> = new Map();

  constructor(backend: RequestBackend, confirm: Confirm) {
    this.backend = backend;
    this.#confirm = confirm;
  }

  confirm(bucket: string, stated: StatedSettings): Promise<void> {
    const id = JSON.stringify([bucket, stated]);
    let running = this.#running.get(id);
    if (running !== undefined) return running;
    running = outsideCallback(() => this.#confirm(bucket, stated));
    const forget = (): void => void this.#running.delete(id);
    running.then(forget, forget);
    this.#running.set(id, running);
    return running;
  }
}

/** What one handle states about its bucket. */
export class Declaration implements KindCheck {
  readonly #store: Declarations;
  readonly #bucket: string;
  readonly stated: StatedSettings;
  #isConfirmed = false;
  #isVerified: boolean;

  constructor(store: Declarations, bucket: string, stated: StatedSettings) {
    this.#store = store;
    this.#bucket = bucket;
    this.stated = stated;
    this.#isVerified = bucket === DEFAULT_BUCKET && stated.kind === "dynamo";
  }

  get kind(): BucketKind {
    return this.stated.kind;
  }

  get hasSettings(): boolean {
    return Object.keys(settingsToDeclare(this.#bucket, this.stated)).length > 0;
  }

  /** Whether a call can start at once. */
  get holds(): boolean {
    if (this.#isConfirmed) return true;
    const catalogue = this.#store.backend.layout?.()?.catalogue;
    this.#isConfirmed = catalogue !== undefined && agrees(catalogue, this.#bucket, this.stated);
    return this.#isConfirmed;
  }

  get isVerified(): boolean {
    return this.#isVerified;
  }

  /**
   * Must follow each response. A listing states no kind. Its nodes send a changed catalogue before
   * their later responses, so the cached one has the kind with which they have served it.
   */
  verify(provenKind?: BucketKind): void {
    if (this.#isVerified) return;
    const kind = provenKind ?? catalogueOf(this.#store.backend).kindOf(this.#bucket);
    this.#isVerified = this.#isConfirmed = kind === this.kind;
    if (!this.#isVerified) throw otherKind(this.#bucket, this.stated);
  }

  onRefused(epoch: number): void {
    const { backend } = this.#store;
    // A member that a declaration has left out still takes the bucket for linearizable.
    if (epoch < (backend.layout?.()?.epoch ?? backend.catalogueEpoch ?? 0)) this.verify();
    else this.verify(this.kind === "dynamo" ? "linearizable" : "dynamo");
  }

  /** Returns undefined if a call can start at once, and otherwise what it must wait for. */
  ready(options: CallOptions): Promise<void> | undefined {
    if (this.holds) return undefined;
    return waitToStart(() => this.#confirm(), options, this.#store.backend.clock ?? SYSTEM_CLOCK);
  }

  async #confirm(): Promise<void> {
    await this.#store.confirm(this.#bucket, this.stated);
    this.#isConfirmed = true;
  }
}

/** Waits within the timeout and the signal of a call. */
export function waitToStart(
  begin: () => Promise<unknown>,
  { signal, timeoutMs }: CallOptions,
  clock: ClientClock,
): Promise<void> {
  if (signal?.aborted === true) return Promise.reject(aborted(signal));
  return new Promise((resolve, reject) => {
    const onAbort = (): void => reject(aborted(signal!));
    // A write that started with too little time left could end with an unknown outcome.
    const cancelTimeout =
      timeoutMs === undefined
        ? undefined
        : clock.after(lastStartMs(timeoutMs), () => reject(timedOut()));
    signal?.addEventListener("abort", onAbort, { once: true });
    void begin()
      .then(() => resolve(), reject)
      .finally(() => {
        cancelTimeout?.();
        signal?.removeEventListener("abort", onAbort);
      });
  });
}

/** Implements {@link Confirm} for a backend that has a layout. A simulation has no `pages`. */
export async function confirmInCatalogue(
  backend: RequestBackend,
  declarer: Declarer,
  bucket: string,
  stated: StatedSettings,
  pages?: ScanPages,
): Promise<void> {
  for (const retries = new CallRetries(backend); ;) {
    await backend.refreshLayout?.();
    const { catalogue } = backend.layout!()!;
    if (agrees(catalogue, bucket, stated)) return;
    if ((catalogue.get(bucket)?.kind ?? stated.kind) === stated.kind) break;
    // A node that has the bucket fenced may not have learned of its new kind yet.
    if (!catalogue.isFenced(bucket) || !(await retries.wait())) throw otherKind(bucket, stated);
  }
  try {
    // A move that finds keys costs the cluster two layouts, so a repetition looks for them first.
    const { failure } = backend.layout!()!.catalogue.placementOf(bucket);
    const query = { bucket, count: 1, withTuples: true };
    const page = failure?.reason === "has-keys" ? await pages?.page(query) : undefined;
    if (page?.keys.length) throw new GrammeError("KIND_MISMATCH", `bucket ${bucket} has keys`);
    await declarer.declare(bucket, settingsToDeclare(bucket, stated));
  } catch (error) {
    throw GrammeError.is(error) ? refused(bucket, stated, error) : error;
  }
  await backend.refreshLayout?.();
}

/** A bucket needs no entry in the catalogue for the kind that follows from its name. */
function settingsToDeclare(bucket: string, { kind, ...others }: StatedSettings): BucketSettings {
  return kind === "dynamo" && bucket !== DEFAULT_BUCKET ? { kind, ...others } : others;
}

function agrees(catalogue: Catalogue, bucket: string, stated: StatedSettings): boolean {
  return catalogue.differenceFrom(bucket, stated) === undefined;
}

function otherKind(bucket: string, stated: StatedSettings): GrammeError {
  const command = commandFor(bucket, stated);
  if (stated.kind === "dynamo") {
    const problem = `bucket ${bucket} is linearizable, but was opened as a Dynamo bucket`;
    const remedy = `Open it without options, or run ${command}`;
    return new GrammeError("KIND_MISMATCH", problem, { remedy });
  }
  const problem = `bucket ${bucket} is a Dynamo bucket, but was opened as a linearizable one`;
  const remedy = `Open it with the option conflicts or merge, or run ${command}`;
  return new GrammeError("KIND_MISMATCH", problem, { remedy });
}

function refused(bucket: string, stated: StatedSettings, cause: GrammeError): GrammeError {
  const { code, message, remedy, retryable } = cause;
  const reason = message.slice(`${code}: `.length, remedy === "" ? -1 : -`. ${remedy}.`.length);
  const problem = `bucket ${bucket} could not be declared: ${reason}`;
  const details = { retryable, cause, remedy: `Run ${commandFor(bucket, stated)}` };
  // The call itself was never sent, so its outcome is known.
  return new GrammeError(retryable ? "UNAVAILABLE" : code, problem, details);
}

function commandFor(bucket: string, stated: StatedSettings): string {
  const flags = Object.entries(stated).map(([name, value]) => {
    return `${name.length === 1 ? "-" : "--"}${name} ${String(value)}`;
  });
  return `gramme bucket set ${bucket} ${flags.join(" ")}`;
}
