/** Stores objects under a prefix of an S3 bucket. It reads the standard `AWS_` variables. */
import { setTimeout as sleep } from "node:timers/promises";
import { S3Client, S3Errors } from "@bradenmacdonald/s3-lite-client";
import { bytesEqual } from "../../core/base/bytes.ts";
import { BackupError } from "./backup-error.ts";
import type { ObjectStore } from "./object-store.ts";
import {
  findCredentialProvider,
  type S3CredentialProvider,
  type S3Credentials,
} from "./s3-credentials.ts";

const TRIES_MAX = 6;
const FIRST_PAUSE_MS = 250;
/** A timeout, a concurrent conditional write, and throttling. */
const TRANSIENT_STATUSES = [408, 409, 429];
const PRECONDITION_FAILED = 412;
const HINT =
  "check that the bucket exists, and check AWS_ENDPOINT_URL, AWS_REGION and the credentials";

export class S3Store implements ObjectStore {
  readonly location: string;
  readonly #env: NodeJS.ProcessEnv;
  readonly #bucket: string;
  /** Empty, or ends with a slash. */
  readonly #prefix: string;
  #provider: Promise<S3CredentialProvider> | undefined = undefined;

  /** `url` has the form `s3://bucket/prefix`. */
  constructor(url: string, env: NodeJS.ProcessEnv) {
    const [bucket = "", ...path] = url.slice("s3://".length).split("/").filter(Boolean);
    this.location = url;
    this.#prefix = path.map((part) => `${part}/`).join("");
    this.#bucket = bucket;
    this.#env = env;
  }

  list(): Promise<readonly string[]> {
    return this.#retry(async (client) => {
      const names: string[] = [];
      for await (const { key } of client.listObjects({ prefix: this.#prefix })) {
        // Consoles create an empty object for a folder.
        if (key !== this.#prefix) names.push(key.slice(this.#prefix.length));
      }
      return names.sort();
    });
  }

  get(name: string): Promise<Uint8Array | undefined> {
    return this.#retry(async (client) => {
      try {
        const response = await client.getObject(this.#prefix + name);
        return new Uint8Array(await response.arrayBuffer());
      } catch (error) {
        if (error instanceof S3Errors.ServerError && error.code === "NoSuchKey") return undefined;
        throw error;
      }
    });
  }

  async create(name: string, bytes: Uint8Array): Promise<boolean> {
    const isCreated = await this.#retry(async (client) => {
      try {
        await client.makeRequest({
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
    return this.#retry((client) => client.deleteObject(this.#prefix + name));
  }

  /** A client holds no connection and has fixed credentials, so each attempt gets a new one. */
  #createClient(credentials: S3Credentials): S3Client {
    const region = this.#env["AWS_REGION"] || "us-east-1";
    try {
      return new S3Client({
        endPoint: this.#env["AWS_ENDPOINT_URL"] || `https://s3.${region}.amazonaws.com`,
        region,
        bucket: this.#bucket,
        accessKey: credentials.accessKeyId,
        secretKey: credentials.secretAccessKey,
        sessionToken: credentials.sessionToken ?? "",
      });
    } catch (error) {
      throw new BackupError("usage", `${this.location}: ${(error as Error).message}`, HINT);
    }
  }

  async #retry<T>(request: (client: S3Client) => Promise<T>): Promise<T> {
    const provider = await (this.#provider ??= findCredentialProvider(this.location, this.#env));
    for (let tries = 1; ; tries++) {
      try {
        return await request(this.#createClient(await provider()));
      } catch (error) {
        if (error instanceof BackupError) throw error;
        if (tries < TRIES_MAX && isTransient(error)) await sleep(FIRST_PAUSE_MS * 2 ** (tries - 1));
        else throw new BackupError("storage", `${this.location}: ${describe(error)}`, HINT);
      }
    }
  }
}

function statusOf(error: unknown): number | undefined {
  return error instanceof S3Errors.ServerError ? error.statusCode : undefined;
}

/** Any error from outside the client library is a network failure or a failed renewal. */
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
