/**
 * Guards a gateway without tokens against DNS rebinding. A web page can point its own host name at
 * the gateway's address, but the browser then sends that name as `Host`. The gateway therefore
 * accepts only names that nobody can register in the public DNS, and those that the operator lists.
 */
import type { IncomingMessage } from "node:http";
import { isIP } from "node:net";
import { isLoopback } from "../../net/tcp/loopback.ts";
import type { GatewayConfig } from "./gateway-settings.ts";

/** A name without a dot, such as that of a container, or one in a private domain. */
const PRIVATE_NAME = /^[^.]+$|\.(internal|svc|cluster\.local|home\.arpa)$/;
const HOST_HEADER = /^(?:\[([0-9a-f:.]+)\]|([\w.-]+))(?::\d+)?$/;

export class HostCheck {
  readonly #config: GatewayConfig;
  readonly #listed: ReadonlySet<string>;
  /** The last accepted header, which saves parsing it again. */
  #known = "";

  /** The pages of `origins` may call the gateway anyway, so their names are accepted too. */
  constructor(config: GatewayConfig, origins: readonly string[] = []) {
    this.#config = config;
    this.#listed = new Set(origins.map((origin) => new URL(origin).hostname));
  }

  accepts({ headers: { host = "" }, socket }: IncomingMessage): boolean {
    const { authenticator, isLocal } = this.#config;
    // Browsers always send `Host`, so a request without it is safe.
    if (authenticator.file !== undefined || host === "" || host === this.#known) return true;
    // The node's certificate does not cover the name of an attacker.
    if (!isLocal && "encrypted" in socket) return true;
    const [, address, name = address] = HOST_HEADER.exec(host.toLowerCase()) ?? [];
    if (name === undefined) return false;
    const isPrivate = isLocal ? isLoopback(name) : isPrivateName(name);
    if (!isPrivate && !this.#listed.has(name)) return false;
    this.#known = host;
    return true;
  }
}

function isPrivateName(name: string): boolean {
  return isIP(name) !== 0 || isLoopback(name) || PRIVATE_NAME.test(name);
}
