/** `limits.…`: what a node grants the machines around it. */
import { DEFAULT_LIMITS, type ServerLimits, LIMIT_BOUNDS } from "../server-limits.ts";
import { defineSection, type SettingInfo } from "./section.ts";
import type { Setting } from "./setting.ts";

const DEFINITIONS: { readonly [Field in keyof ServerLimits]: SettingInfo } = {
  outboundBytesMax: { about: "bytes that wait for one other node, before the least urgent go" },
  frameBytesMax: {
    about: "the longest message between nodes; it must hold the largest record",
    isAlike: true,
  },
  clientConnectionsMax: { about: "connections of clients; one more is refused" },
  clientInFlightMax: { about: "open requests of one connection; more are not read yet" },
  clientOutboundBytesMax: { about: "bytes of answers that one client has not taken yet" },
  clientIdleMs: { about: "a client that says nothing for so long is disconnected; 0 for never" },
  handshakeTimeoutMs: { about: "time for a new connection to say who it is" },
  peerTimeoutMs: { about: "another node that owes an answer for so long is asked, then given up" },
  reconnectDelayMsMin: { about: "the shortest pause before a lost node is dialled again" },
  reconnectDelayMsMax: { about: "the longest pause before a lost node is dialled again" },
  drainMs: { about: "how long a node that stops waits for open requests" },
};

export const LIMIT_SETTINGS: readonly Setting[] = defineSection("limits", DEFINITIONS, {
  usual: { ...DEFAULT_LIMITS },
  bounds: LIMIT_BOUNDS,
});
