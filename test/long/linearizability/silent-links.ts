/**
 * A module that is preloaded into each node, to partition a cluster without root. Each line of the
 * standard input is a `BlockedPorts` in JSON. Outbound connections to those ports stay open, but
 * deliver nothing in that direction until the port leaves the list.
 */
import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { createInterface } from "node:readline";

export interface BlockedPorts {
  readonly to: readonly number[];
  readonly from: readonly number[];
}

const outbound = new Map<Socket, { readonly port: number; isCorked: boolean; isPaused: boolean }>();
let blocked: BlockedPorts = { to: [], from: [] };

function update(): void {
  for (const [socket, link] of outbound) {
    const [isCorked, isPaused] = [blocked.to.includes(link.port), blocked.from.includes(link.port)];
    if (isCorked !== link.isCorked) socket[isCorked ? "cork" : "uncork"]();
    if (isPaused !== link.isPaused) socket[isPaused ? "pause" : "resume"]();
    Object.assign(link, { isCorked, isPaused });
  }
}

subscribe("net.client.socket", (message) => {
  const { socket } = message as { readonly socket: Socket };
  socket.prependOnceListener("connect", () => {
    outbound.set(socket, { port: socket.remotePort ?? 0, isCorked: false, isPaused: false });
    socket.once("close", () => outbound.delete(socket));
    update();
  });
});

createInterface({ input: process.stdin })
  .on("line", (line) => {
    blocked = JSON.parse(line) as BlockedPorts;
    update();
  })
  // The node must not outlive a run that was killed.
  .on("close", () => process.exit(1));
process.stdin.unref();
