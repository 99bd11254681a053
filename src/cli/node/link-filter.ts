/**
 * Cuts the links of one node of `gramme dev`. The supervisor preloads this module into its child
 * processes with `--import`, so `gramme start` itself contains no fault injection.
 *
 * It acts like a firewall that rejects outbound connections to the blocked ports, and it closes the
 * open ones. One end of a link dials the other, so blocking both ends cuts the link. The module's
 * URL lists the ports that are blocked at startup, and each IPC message replaces the list.
 */
import { subscribe } from "node:diagnostics_channel";
import type { Socket } from "node:net";

const outbound = new Map<Socket, number>();
let blocked = new URL(import.meta.url).searchParams.getAll("block").map(Number);

function closeBlocked(): void {
  for (const [socket, port] of outbound) {
    if (blocked.includes(port)) socket.destroy(new Error("gramme dev has cut this link"));
  }
}

subscribe("net.client.socket", (message) => {
  const { socket } = message as { readonly socket: Socket };
  // This listener runs before any buffered data is sent.
  socket.prependOnceListener("connect", () => {
    outbound.set(socket, socket.remotePort ?? 0);
    socket.once("close", () => outbound.delete(socket));
    closeBlocked();
  });
});

process.on("message", (ports: number[]) => {
  blocked = ports;
  closeBlocked();
  process.send?.("applied", () => {});
});
// The channel must not keep the process alive after a failed start.
process.channel?.unref();
