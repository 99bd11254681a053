/** Sends one request to S3, signed with AWS Signature Version 4. */
import { createHash, createHmac } from "node:crypto";
import * as http from "node:http";
import * as https from "node:https";
import { Readable } from "node:stream";
import { BackupError } from "./backup-error.ts";
import { OBJECT_BYTES_MAX } from "./object-store.ts";
import type { S3Credentials } from "./s3-credentials.ts";

export interface S3Request {
  readonly method: "GET" | "PUT" | "DELETE";
  /** The bucket, and the name of the object if there is one. It is not escaped. */
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  /** The names are in lower case. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
}

export interface S3Connection {
  readonly endpoint: URL;
  readonly region: string;
  readonly credentials: S3Credentials;
  /** The request fails after this long without a byte in either direction, at any stage. */
  readonly silenceMs: number;
}

export interface S3Response {
  readonly status: number;
  readonly body: Buffer;
}

/** Each piece of an upload that the system accepts counts as progress. */
const PIECE_BYTES: number = 16 * 1024;

/** Resolves with a response of any status. */
export function sendToS3(connection: S3Connection, request: S3Request): Promise<S3Response> {
  const { endpoint, silenceMs } = connection;
  const { method, body = new Uint8Array() } = request;
  const { path, headers } = sign(connection, request);
  if (method === "PUT") headers["content-length"] = String(body.length);
  return new Promise((resolve, reject) => {
    const options = { method, path, headers, timeout: silenceMs };
    const sent = (endpoint.protocol === "https:" ? https : http).request(endpoint, options);
    const fail = (error: Error): void => {
      reject(error);
      sent.destroy();
    };
    sent.on("error", fail);
    sent.on("timeout", () => fail(new Error(`the connection was silent for ${silenceMs} ms`)));
    sent.on("response", (response) => {
      const chunks: Buffer[] = [];
      let length = 0;
      response.on("error", fail).on("data", (chunk: Buffer) => {
        if ((length += chunk.length) <= OBJECT_BYTES_MAX) chunks.push(chunk);
        else fail(new BackupError("damaged", `s3://${request.path} is too large for a backup`));
      });
      response.on("end", () => {
        resolve({ status: response.statusCode!, body: Buffer.concat(chunks) });
        // The server may refuse an upload before it has read all of it.
        if (!sent.writableEnded) sent.destroy();
      });
    });
    Readable.from(piecesOf(body)).pipe(sent);
  });
}

function* piecesOf(body: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < body.length; at += PIECE_BYTES) yield body.subarray(at, at + PIECE_BYTES);
}

/** Returns the escaped path with its query, and all headers. */
export function sign(
  { endpoint, region, credentials }: Omit<S3Connection, "silenceMs">,
  request: S3Request,
): { readonly path: string; readonly headers: Record<string, string> } {
  const { accessKeyId, secretAccessKey, sessionToken } = credentials;
  const time = new Date().toISOString().replace(/[-:]|\.\d+/g, "");
  const bodyHash = hashOf(request.body ?? "");
  const headers: Record<string, string> = {
    ...request.headers,
    host: endpoint.host,
    "x-amz-content-sha256": bodyHash,
    "x-amz-date": time,
    ...(sessionToken && { "x-amz-security-token": sessionToken }),
  };
  const path = [endpoint.pathname.replace(/\/$/, ""), ...request.path.split("/").map(escape)];
  const query = Object.keys(request.query ?? {})
    .sort()
    .map((name) => `${name}=${escape(request.query![name]!)}`)
    .join("&");
  const names = Object.keys(headers).sort();
  const lines = names.map((name) => `${name}:${headers[name]}`);
  const signed = [request.method, path.join("/"), query, ...lines, "", names.join(";"), bodyHash];
  const scope = [time.slice(0, 8), region, "s3", "aws4_request"];
  const text = ["AWS4-HMAC-SHA256", time, scope.join("/"), hashOf(signed.join("\n"))].join("\n");
  // Each part of the scope derives the key of the next step, and the last step signs the text.
  const signature = [...scope, text].reduce<Buffer>(
    (key, part) => createHmac("sha256", key).update(part).digest(),
    Buffer.from(`AWS4${secretAccessKey}`),
  );
  headers["authorization"] =
    `AWS4-HMAC-SHA256 Credential=${accessKeyId}/${scope.join("/")}, ` +
    `SignedHeaders=${names.join(";")}, Signature=${signature.toString("hex")}`;
  return { path: path.join("/") + (query && `?${query}`), headers };
}

function hashOf(data: Uint8Array | string): string {
  return createHash("sha256").update(data).digest("hex");
}

/** A signature needs every reserved character of RFC 3986 escaped. */
function escape(text: string): string {
  return encodeURIComponent(text).replace(/[!'()*]/g, (character) => {
    return `%${character.charCodeAt(0).toString(16).toUpperCase()}`;
  });
}
