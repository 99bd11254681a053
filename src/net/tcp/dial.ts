/**
 * A connection to an address, plain or secure as the process is, that nobody listens to yet.
 */
import { createConnection } from "node:net";
import { FrameSocket, type Plant } from "./frame-socket.ts";
import { DONE } from "./handshake.ts";
import type { Destination } from "./security.ts";

export function dial(plant: Plant, { host, port, lookup }: Destination): FrameSocket {
  const to = lookup === undefined ? { host, port } : { host, port, lookup };
  return new FrameSocket(plant.security?.dial(to) ?? createConnection(to), DONE, plant);
}
