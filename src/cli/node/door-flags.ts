/**
 * What the doors for other protocols are told alike: who may come in, and by which certificate they
 * are known.
 */
import { type DoorSettings, doorTls } from "../../gateway/backend/door-settings.ts";
import { parseAddress } from "../../net/tcp/address.ts";
import { isThisMachine } from "../../net/tcp/this-machine.ts";
import { type NodeTlsFlags, nodeTlsOf } from "./node-tls-flags.ts";
import { remark } from "../shared/output.ts";

export interface DoorFlags extends NodeTlsFlags {
  readonly tokens?: string;
}

export function doorSettings(
  listen: string,
  isOpen: boolean,
  { tokens, ...flags }: DoorFlags,
): DoorSettings {
  const { tls } = doorTls(nodeTlsOf(flags));
  if (tls === undefined && tokens !== undefined) remarkReadable(listen);
  return { listen, isOpen, ...(tokens && { tokens }), ...(tls && { tls }) };
}

/** Of a door without TLS. */
function remarkReadable(listen: string): void {
  const address = parseAddress(listen);
  if ("problem" in address || isThisMachine(address.host)) return;
  remark(`warning: ${listen} is plain TCP: whoever is on the way reads the tokens`);
}

export function onTokensRefused(problem: string): void {
  remark(`warning: ${problem}. The tokens are those from before`);
}
