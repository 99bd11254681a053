/**
 * The gRPC door on the command line: the flags of `start`, and the ports that `dev` gives out.
 *
 * Its code is loaded only for a node that has one: to start the others takes no longer for it.
 */
import { Option, type Command } from "commander";
import type { GrpcDoor } from "../../gateway/grpc/grpc-door.ts";
import { type DoorFlags, doorSettings, onTokensRefused } from "./door-flags.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { integerIn } from "../shared/flags.ts";
import { listenFailure } from "./listen-failure.ts";
import { print, remark, remarkError } from "../shared/output.ts";

export interface GrpcFlags extends DoorFlags {
  readonly grpc?: string;
  readonly grpcOpen?: true;
}

export interface GrpcPortFlags {
  readonly grpcPort?: number;
}

export function grpcFlags(command: Command): void {
  command
    .addOption(
      new Option("--grpc <host:port>", "where to answer gRPC, as 127.0.0.1:7490").env(
        "GRAMME_GRPC",
      ),
    )
    .addOption(
      new Option("--grpc-open", "where nobody is asked for a token, answer others too").env(
        "GRAMME_GRPC_OPEN",
      ),
    )
    .addOption(new Option("--tokens <file>", "who may do what over gRPC").env("GRAMME_TOKENS"));
}

/** Before the node runs, so that probes can tell one that waits from one that is dead. */
export async function openGrpc(id: string, flags: GrpcFlags): Promise<GrpcDoor | undefined> {
  const { grpc: listen, grpcOpen } = flags;
  if (listen === undefined) {
    if (grpcOpen === undefined) return undefined;
    const problem = "there is no gRPC door that this could be said of";
    throw new CommandError(EXIT.usage, problem, "open one with --grpc host:port");
  }
  const { GrpcDoor: Door } = await import("../../gateway/grpc/grpc-door.ts");
  try {
    const door = await Door.listen(doorSettings(listen, grpcOpen === true, flags), {
      onBug,
      onTokensRefused,
    });
    print(`grpc ${id} at ${door.address}`);
    return door;
  } catch (error) {
    throw listenFailure(error, listen);
  }
}

export function grpcPortFlag(command: Command): void {
  command.addOption(
    new Option("--grpc-port <port>", "n0 answers gRPC here, n1 at the next port, and so on")
      .env("GRAMME_GRPC_PORT")
      .argParser(integerIn(1, 65_535)),
  );
}

/** What the node of this number is told. */
export function grpcWords({ grpcPort }: GrpcPortFlags, index: number): readonly string[] {
  return grpcPort === undefined ? [] : ["--grpc", `127.0.0.1:${grpcPort + index}`];
}

function onBug(error: unknown): void {
  remarkError("a call over gRPC met a bug in gramme");
  remark(error instanceof Error ? (error.stack ?? error.message) : String(error));
}
