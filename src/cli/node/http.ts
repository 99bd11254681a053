/**
 * The HTTP door on the command line: the flags of `start`, and the ports that `dev` gives out.
 *
 * Its code is loaded only for a node that has one: to start the others takes no longer for it.
 */
import { Option, type Command } from "commander";
import type { HttpDoor } from "../../gateway/http/http-door.ts";
import { type DoorFlags, doorSettings, onTokensRefused } from "./door-flags.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { BASE_PORT_DEFAULT, integerIn } from "../shared/flags.ts";
import { listenFailure } from "./listen-failure.ts";
import { print, remark, remarkError } from "../shared/output.ts";

export interface HttpFlags extends DoorFlags {
  readonly http?: string;
  readonly httpOpen?: true;
  readonly httpLeave?: number;
}

export interface HttpPortFlags {
  readonly nodes: number;
  readonly basePort: number;
  readonly httpPort?: number;
}

const HTTP_PORT_DEFAULT = 7480;

export async function openHttp(id: string, flags: HttpFlags): Promise<HttpDoor | undefined> {
  const { http: listen, httpOpen, httpLeave: leaveMs = 0 } = flags;
  if (listen === undefined) {
    if (httpOpen === undefined && leaveMs === 0) return undefined;
    const problem = "there is no HTTP door that this could be said of";
    throw new CommandError(EXIT.usage, problem, "open one with --http host:port");
  }
  const { HttpDoor: Door } = await import("../../gateway/http/http-door.ts");
  try {
    const settings = doorSettings(listen, httpOpen === true, flags);
    const door = await Door.listen(settings, { limits: { leaveMs }, onBug, onTokensRefused });
    print(`http ${id} at ${settings.tls ? "https" : "http"}://${door.address}`);
    return door;
  } catch (error) {
    throw listenFailure(error, listen);
  }
}

/**
 * Where each node of `dev` answers HTTP. Unless it is said, that is at the usual ports when the
 * nodes are at theirs, and nowhere for a second cluster beside the first.
 */
export function httpPortsOf({ nodes, basePort, httpPort }: HttpPortFlags): readonly number[] {
  const first = httpPort ?? (basePort === BASE_PORT_DEFAULT ? HTTP_PORT_DEFAULT : undefined);
  return first === undefined ? [] : Array.from({ length: nodes }, (_, index) => first + index);
}

export function httpPortFlag(command: Command): void {
  command.addOption(
    new Option("--http-port <port>", "n0 answers HTTP here, n1 at the next port, and so on")
      .env("GRAMME_HTTP_PORT")
      .argParser(integerIn(1, 65_535)),
  );
}

function onBug(error: unknown): void {
  remarkError("a request over HTTP met a bug in gramme");
  remark(error instanceof Error ? (error.stack ?? error.message) : String(error));
}
