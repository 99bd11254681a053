/** `limits.…`: what a node grants the machines around it. */
import { DEFAULT_LIMITS, type HostLimits, LIMIT_BOUNDS } from "../host-limits.ts";
import { rowsOf, type Told } from "./room.ts";
import type { Setting } from "./setting.ts";

const TOLD: { readonly [Field in keyof HostLimits]: Told } = {
  outboundBytesMax: { about: "bytes that wait for one other node, before the least urgent go" },
  frameBytesMax: {
    about: "the longest message between nodes; it must hold the largest record",
    isAlike: true,
  },
  clientConnectionsMax: { about: "connections of clients; one more is refused" },
  clientInFlightMax: { about: "open requests of one connection; more are not read yet" },
  clientOutboundBytesMax: { about: "bytes of answers that one client has not taken yet" },
  clientIdleMs: { about: "a client that says nothing for so long is disconnected; 0 for never" },
  greetingTimeoutMs: { about: "time for a new connection to say who it is" },
  peerSilenceMs: { about: "another node that owes an answer for so long is asked, then given up" },
  redialMsMin: { about: "the shortest pause before a lost node is dialled again" },
  redialMsMax: { about: "the longest pause before a lost node is dialled again" },
  drainMs: { about: "how long a node that stops waits for open requests" },
};

export const LIMIT_SETTINGS: readonly Setting[] = rowsOf("limits", TOLD, {
  usual: { ...DEFAULT_LIMITS },
  bounds: LIMIT_BOUNDS,
});
