/** The settings of `gramme overlay start`: those of the node, its gateways and its shutdown. */
import { PROCESS_SETTINGS } from "../server/config/process-settings.ts";
import { forCommand, type Setting } from "../server/config/setting.ts";
import { OVERLAY_NODE_SETTINGS } from "./overlay-settings.ts";

const SHARED = /^(http\.|grpc\.|tokens$|shutdownTimeoutMs$)/;
const TOKENS = "File of access tokens for HTTP and gRPC clients, created with gramme tokens";

/** Every setting of `gramme overlay start` and of its configuration file. */
export const OVERLAY_SETTINGS: readonly Setting[] = [
  ...OVERLAY_NODE_SETTINGS,
  ...forCommand("overlay", PROCESS_SETTINGS)
    .filter(({ name }) => SHARED.test(name))
    .map((each) => (each.name === "tokens" ? { ...each, description: TOKENS } : each)),
];
