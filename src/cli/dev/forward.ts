/** Forwards one HTTP request to a node of `gramme dev`, and streams the response back. */
import { type IncomingMessage, request as send, type ServerResponse } from "node:http";
import { pipeline } from "node:stream";
import { DEV_HOST } from "../shared/dev-control.ts";

export interface ForwardTarget {
  readonly port: number;
  readonly path: string;
  readonly signal: AbortSignal;
}

/** A node's responses can have long `Gramme-Context` headers. */
const HEADER_BYTES_MAX = 256 * 1024;

/**
 * Resolves when the node has started to respond, or has failed to. A "refused" request had no
 * effect, but a "lost" one may have. Connections are not reused, because that would blur the two.
 */
export function forward(
  request: IncomingMessage,
  response: ServerResponse,
  target: ForwardTarget,
): Promise<"responded" | "refused" | "lost"> {
  return new Promise((resolve) => {
    const { method } = request;
    const headers = { ...request.headers, connection: "close" };
    const options = { host: DEV_HOST, agent: false, maxHeaderSize: HEADER_BYTES_MAX };
    const upstream = send({ ...options, ...target, method, headers }, (reply) => {
      const { connection: _, ...replyHeaders } = reply.headers;
      response.writeHead(reply.statusCode!, replyHeaders);
      pipeline(reply, response, () => {});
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
