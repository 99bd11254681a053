/**
 * A module that is preloaded into each node, to partition a cluster without root. Each line of the
 * standard input is a JSON list of ports. Outbound connections to those ports stay open, but
 * deliver nothing in either direction until the port leaves the list.
 */
import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";
import { createInterface } from "node:readline";

const outbound = new Map<Socket, { readonly port: number; isSilent: boolean }>();
let blocked: readonly number[] = [];

function update(): void {
  for (const [socket, link] of outbound) {
    if (link.isSilent === blocked.includes(link.port)) continue;
    link.isSilent = !link.isSilent;
    if (link.isSilent) socket.pause().cork();
    else socket.resume().uncork();
  }
}

subscribe("net.client.socket", (message) => {
  const { socket } = message as { readonly socket: Socket };
  socket.prependOnceListener("connect", () => {
    outbound.set(socket, { port: socket.remotePort ?? 0, isSilent: false });
    socket.once("close", () => outbound.delete(socket));
    update();
  });
});

createInterface({ input: process.stdin })
  .on("line", (line) => {
    blocked = JSON.parse(line) as number[];
    update();
  })
  // The node must not outlive a run that was killed.
  .on("close", () => process.exit(1));
process.stdin.unref();
