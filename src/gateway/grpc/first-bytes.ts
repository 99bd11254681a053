/**
 * Which HTTP a new connection speaks: gRPC needs HTTP/2, browsers and curl begin with HTTP/1.1, and
 * without TLS only the first bytes tell.
 *
 *     PRI * HTTP/2.0        so HTTP/2 begins, and no request of HTTP/1.1
 */
import type { Socket } from "node:net";

const PREFACE = new TextEncoder().encode("PRI ");

/**
 * Calls back once, never for a connection that ends: it is paused then, as if nothing had been
 * read.
 */
export function tellHttp(socket: Socket, told: (isHttp2: boolean) => unknown): void {
  let first = Buffer.alloc(0);
  const onData = (chunk: Buffer): void => {
    first = Buffer.concat([first, chunk]);
    const length = Math.min(first.length, PREFACE.length);
    const isSame = first.subarray(0, length).equals(PREFACE.subarray(0, length));
    if (isSame && length < PREFACE.length) return;
    socket.off("data", onData).pause();
    socket.unshift(first);
    told(isSame);
  };
  socket.on("data", onData);
}
