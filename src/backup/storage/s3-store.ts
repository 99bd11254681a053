/** Stores objects under a prefix of an S3 bucket. It reads the standard `AWS_` variables. */
import { setTimeout as sleep } from "node:timers/promises";
import { S3Client, S3Errors } from "@bradenmacdonald/s3-lite-client";
import { bytesEqual } from "../../core/base/bytes.ts";
import { BackupError } from "./backup-error.ts";
import type { ObjectStore } from "./object-store.ts";

const TRIES_MAX = 6;
const FIRST_PAUSE_MS = 250;
/** A timeout, a concurrent conditional write, and throttling. */
const TRANSIENT_STATUSES = [408, 409, 429];
const PRECONDITION_FAILED = 412;
const HINT =
  "check that the bucket exists, and check AWS_ENDPOINT_URL, AWS_REGION, AWS_ACCESS_KEY_ID and " +
  "AWS_SECRET_ACCESS_KEY";

export class S3Store implements ObjectStore {
  readonly location: string;
  readonly #client: S3Client;
  /** Empty, or ends with a slash. */
  readonly #prefix: string;

  /** `url` has the form `s3://bucket/prefix`. */
  constructor(url: string, env: NodeJS.ProcessEnv) {
    const [bucket = "", ...path] = url.slice("s3://".length).split("/").filter(Boolean);
    this.location = url;
    this.#prefix = path.map((part) => `${part}/`).join("");
    const { AWS_ACCESS_KEY_ID: accessKey, AWS_SECRET_ACCESS_KEY: secretKey } = env;
    if (!accessKey || !secretKey) {
      const hint = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
      throw new BackupError("usage", `${url}: the credentials are missing`, hint);
    }
    const region = env["AWS_REGION"] || "us-east-1";
    const endPoint = env["AWS_ENDPOINT_URL"] || `https://s3.${region}.amazonaws.com`;
    const sessionToken = env["AWS_SESSION_TOKEN"] ?? "";
    try {
      this.#client = new S3Client({ endPoint, region, bucket, accessKey, secretKey, sessionToken });
    } catch (error) {
      throw new BackupError("usage", `${url}: ${(error as Error).message}`, HINT);
    }
  }

  list(): Promise<readonly string[]> {
    return this.#retry(async () => {
      const names: string[] = [];
      for await (const { key } of this.#client.listObjects({ prefix: this.#prefix })) {
        // Consoles create an empty object for a folder.
        if (key !== this.#prefix) names.push(key.slice(this.#prefix.length));
      }
      return names.sort();
    });
  }

  get(name: string): Promise<Uint8Array | undefined> {
    return this.#retry(async () => {
      try {
        const response = await this.#client.getObject(this.#prefix + name);
        return new Uint8Array(await response.arrayBuffer());
      } catch (error) {
        if (error instanceof S3Errors.ServerError && error.code === "NoSuchKey") return undefined;
        throw error;
      }
    });
  }

  async create(name: string, bytes: Uint8Array): Promise<boolean> {
    const isCreated = await this.#retry(async () => {
      try {
        await this.#client.makeRequest({
          method: "PUT",
          objectName: this.#prefix + name,
          headers: new Headers({ "If-None-Match": "*" }),
          payload: bytes as Uint8Array<ArrayBuffer>,
        });
        return true;
      } catch (error) {
        if (statusOf(error) === PRECONDITION_FAILED) return false;
        throw error;
      }
    });
    if (isCreated) return true;
    // An earlier attempt may have succeeded although its response was lost.
    const stored = await this.get(name);
    return stored !== undefined && bytesEqual(stored, bytes);
  }

  delete(name: string): Promise<void> {
    return this.#retry(() => this.#client.deleteObject(this.#prefix + name));
  }

  async #retry<T>(request: () => Promise<T>): Promise<T> {
    for (let tries = 1; ; tries++) {
      try {
        return await request();
      } catch (error) {
        if (tries < TRIES_MAX && isTransient(error)) await sleep(FIRST_PAUSE_MS * 2 ** (tries - 1));
        else throw new BackupError("storage", `${this.location}: ${describe(error)}`, HINT);
      }
    }
  }
}

function statusOf(error: unknown): number | undefined {
  return error instanceof S3Errors.ServerError ? error.statusCode : undefined;
}

/** An error that does not come from the client library is a network failure. */
function isTransient(error: unknown): boolean {
  const status = statusOf(error);
  if (status === undefined) return !(error instanceof S3Errors.S3Error);
  return status >= 500 || TRANSIENT_STATUSES.includes(status);
}

function describe(error: unknown): string {
  if (error instanceof S3Errors.ServerError) return `${error.code}: ${error.message}`;
  const { message, cause } = error as Error;
  return cause instanceof Error ? `${message}: ${cause.message}` : message;
}
