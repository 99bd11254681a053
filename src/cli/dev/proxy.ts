/** The HTTP proxy between a browser and a node, for `gramme dev` and `gramme console`. */
import {
  createServer,
  type IncomingMessage,
  type RequestOptions,
  type Server,
  type ServerResponse,
  request as send,
} from "node:http";
import { pipeline } from "node:stream";
import { errorResponse, HttpError } from "../../gateway/http/http-error.ts";
import type { HttpResponse } from "../../gateway/http/response.ts";

/** The limit of a node's gateway, which a long key and its context need. */
const HEADER_BYTES_MAX = 64 * 1024;
/** A node's responses can have long `Gramme-Context` headers. */
const RESPONSE_HEADER_BYTES_MAX = 256 * 1024;

/** `handle` returns undefined if it has forwarded the request. */
export function createProxy(
  handle: (request: IncomingMessage, response: ServerResponse) => Promise<HttpResponse | undefined>,
): Server {
  return createServer({ maxHeaderSize: HEADER_BYTES_MAX }, (request, response) => {
    void handle(request, response)
      .catch(failureResponse)
      .then((result) => result && write(response, result));
  });
}

function failureResponse(error: unknown): HttpResponse {
  return errorResponse(error) ?? errorResponse(new HttpError("INTERNAL", String(error), ""))!;
}

function write(response: ServerResponse, { status, headers, type, body }: HttpResponse): void {
  response.writeHead(status, {
    "x-content-type-options": "nosniff",
    "cache-control": "no-store",
    ...headers,
    ...(type && { "content-type": type }),
  });
  response.end(body);
}

/**
 * Forwards one HTTP request to a node, and streams the response back.
 *
 * Resolves when the node has started to respond, or has failed to. A "refused" request had no
 * effect, but a "lost" one may have. Connections are not reused, because that would blur the two.
 */
export function forward(
  request: IncomingMessage,
  response: ServerResponse,
  target: RequestOptions,
): Promise<"responded" | "refused" | "lost"> {
  return new Promise((resolve) => {
    const { method } = request;
    // Trailers are not forwarded, and Node.js throws if a body that is not chunked declares any.
    const { trailer: _trailer, ...forwarded } = request.headers;
    const headers = { ...forwarded, connection: "close" };
    const options = { maxHeaderSize: RESPONSE_HEADER_BYTES_MAX };
    const upstream = send({ ...options, ...target, method, headers }, (reply) => {
      const { connection: _, ...replyHeaders } = reply.headers;
      response.writeHead(reply.statusCode!, replyHeaders);
      // Newer versions of Node.js throw in `pipeline` if the client has already disconnected.
      if (response.destroyed) reply.destroy();
      else pipeline(reply, response, () => {});
      resolve("responded");
    });
    upstream.on("error", ({ code }: NodeJS.ErrnoException) => {
      resolve(code === "ECONNREFUSED" ? "refused" : "lost");
    });
    if (method === "GET") upstream.end();
    else request.pipe(upstream);
    request.once("error", () => upstream.destroy());
  });
}
