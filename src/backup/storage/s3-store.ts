/** Stores objects under a prefix of an S3 bucket. It reads the standard `AWS_` variables. */
import { setTimeout as sleep } from "node:timers/promises";
import { bytesEqual } from "../../core/base/bytes.ts";
import { BackupError } from "./backup-error.ts";
import type { ObjectStore } from "./object-store.ts";
import { findCredentialProvider, type S3CredentialProvider } from "./s3-credentials.ts";
import { type S3Request, type S3Response, sendToS3 } from "./s3-request.ts";

const TRIES_MAX = 6;
const FIRST_PAUSE_MS = 250;
/**
 * The limit doubles with each try. The end of an upload leaves the system's buffers without any
 * visible progress, which takes longer than this on a very slow link.
 */
const FIRST_SILENCE_MS = 5_000;
/** A timeout, a concurrent conditional write, and throttling. */
const TRANSIENT_STATUSES = [408, 409, 429];
const PRECONDITION_FAILED = 412;
const ENTITIES: Readonly<Record<string, string>> = {
  amp: "&",
  apos: "'",
  gt: ">",
  lt: "<",
  quot: '"',
};
const REMEDY =
  "check that the bucket exists, and check AWS_ENDPOINT_URL, AWS_REGION and the credentials";

export class S3Store implements ObjectStore {
  readonly location: string;
  readonly #env: NodeJS.ProcessEnv;
  readonly #bucket: string;
  /** Empty, or ends with a slash. */
  readonly #prefix: string;
  readonly #silenceMs: number;
  #provider: Promise<S3CredentialProvider> | undefined = undefined;

  /** `url` has the form `s3://bucket/prefix`. */
  constructor(url: string, env: NodeJS.ProcessEnv, silenceMs: number = FIRST_SILENCE_MS) {
    const [bucket = "", ...path] = url.slice("s3://".length).split("/").filter(Boolean);
    this.location = url;
    this.#prefix = path.map((part) => `${part}/`).join("");
    this.#bucket = bucket;
    this.#env = env;
    this.#silenceMs = silenceMs;
  }

  async list(): Promise<readonly string[]> {
    const names: string[] = [];
    for (let page = {}; ;) {
      const query = { "list-type": "2", prefix: this.#prefix, ...page };
      const response = await this.#send({ method: "GET", path: `${this.#bucket}/`, query });
      if (!response.body.includes("<ListBucketResult")) {
        throw this.#error("the server has returned no listing");
      }
      for (const key of elementsOf(response, "Key")) {
        // Consoles create an empty object for a folder.
        if (key !== this.#prefix) names.push(key.slice(this.#prefix.length));
      }
      if (elementsOf(response, "IsTruncated")[0] !== "true") return names.sort();
      const [token] = elementsOf(response, "NextContinuationToken");
      if (!token) throw this.#error("the listing is incomplete");
      page = { "continuation-token": token };
    }
  }

  async get(name: string): Promise<Uint8Array | undefined> {
    const { status, body } = await this.#send(
      { method: "GET", path: this.#pathOf(name) },
      (failure) => elementsOf(failure, "Code")[0] === "NoSuchKey",
    );
    return status < 300 ? new Uint8Array(body.buffer, body.byteOffset, body.length) : undefined;
  }

  async create(name: string, bytes: Uint8Array): Promise<boolean> {
    const { status } = await this.#send(
      { method: "PUT", path: this.#pathOf(name), headers: { "if-none-match": "*" }, body: bytes },
      (failure) => failure.status === PRECONDITION_FAILED,
    );
    if (status !== PRECONDITION_FAILED) return true;
    // An earlier attempt may have succeeded although its response was lost.
    const stored = await this.get(name);
    return stored !== undefined && bytesEqual(stored, bytes);
  }

  async delete(name: string): Promise<void> {
    await this.#send({ method: "DELETE", path: this.#pathOf(name) });
  }

  #pathOf(name: string): string {
    return `${this.#bucket}/${this.#prefix}${name}`;
  }

  /** Returns a successful response, or a failure that the caller expects. */
  async #send(
    request: S3Request,
    isExpected: (failure: S3Response) => boolean = () => false,
  ): Promise<S3Response> {
    const provider = await (this.#provider ??= findCredentialProvider(this.location, this.#env));
    const region = this.#env["AWS_REGION"] || "us-east-1";
    const url = this.#env["AWS_ENDPOINT_URL"] || `https://s3.${region}.amazonaws.com`;
    if (!/^https?:\/\//.test(url) || !URL.canParse(url)) {
      throw new BackupError("usage", `${this.location}: the endpoint is not an HTTP URL`, REMEDY);
    }
    const endpoint = new URL(url);
    for (let tries = 1, scale = 1; ; tries++, scale *= 2) {
      let problem: string;
      try {
        const connection = { endpoint, region, silenceMs: scale * this.#silenceMs };
        const response = await sendToS3({ ...connection, credentials: await provider() }, request);
        const { status } = response;
        if (status < 300 || isExpected(response)) return response;
        const details = ["Code", "Message"].flatMap((name) => elementsOf(response, name));
        problem = details.join(": ") || `the server has responded with status ${status}`;
        if (status < 500 && !TRANSIENT_STATUSES.includes(status)) throw this.#error(problem);
      } catch (error) {
        if (error instanceof BackupError) throw error;
        // This is a failure of the network, or of the renewal of the credentials.
        problem = (error as Error).message || String((error as NodeJS.ErrnoException).code);
      }
      if (tries === TRIES_MAX) throw this.#error(problem);
      await sleep(scale * FIRST_PAUSE_MS);
    }
  }

  #error(problem: string): BackupError {
    return new BackupError("storage", `${this.location}: ${problem}`, REMEDY);
  }
}

/** Returns the text of each XML element with this name. It must have no attributes or children. */
function elementsOf({ body }: S3Response, name: string): string[] {
  const elements = body.toString().matchAll(new RegExp(`<${name}>([^<]*)</${name}>`, "g"));
  return [...elements].map(([, text]) =>
    text!.replace(/&(?:#(\d+|x[\da-f]+)|(\w+));/gi, (all, code?: string, entity?: string) => {
      return code ? String.fromCharCode(Number(`0${code}`)) : (ENTITIES[entity!] ?? all);
    }),
  );
}
