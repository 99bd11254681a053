/**
 * `gramme console`: serves the console of an embedded store, and forwards its API requests through
 * the local socket. Every user of the machine can reach the port, so the address has a secret path.
 */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import type { IncomingMessage, ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import type { Command } from "commander";
import { consoleFile } from "../../gateway/http/console-routes.ts";
import { HttpError } from "../../gateway/http/http-error.ts";
import type { HttpResponse } from "../../gateway/http/response.ts";
import type { SharedDirectory } from "../../embedded/shared-directory.ts";
import { listenFailure } from "../node/gateways.ts";
import { withDataDir } from "../shared/data-dir.ts";
import { DEV_HOST } from "../shared/dev-control.ts";
import { addExamples, integerIn } from "../shared/flags.ts";
import { print } from "../shared/output.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { createProxy, forward } from "./proxy.ts";

interface ConsoleFlags {
  readonly dataDir: string;
  readonly port?: number;
}

export function defineConsole(command: Command): void {
  command
    .requiredOption("--data-dir <path>", "directory of the embedded store")
    .option("--port <port>", "port of the console (default: a free one)", integerIn(1, 65_535));
  addExamples(command, [["gramme console --data-dir data", "print the address to open"]]);
  command.action(({ dataDir, port = 0 }: ConsoleFlags) => {
    return withDataDir(dataDir, (directory) => serve(directory, port));
  });
}

async function serve(directory: SharedDirectory, port: number): Promise<void> {
  // An unusable directory should fail the command, and not the first page.
  (await directory.connect("http")).destroy();
  const secret = `/${randomBytes(16).toString("hex")}/`;
  const server = createProxy(async (request, response) => {
    const given = Buffer.from(request.url!).subarray(0, secret.length);
    if (given.length !== secret.length || !timingSafeEqual(given, Buffer.from(secret))) {
      const remedy = "Open the whole address that gramme console has printed";
      throw new HttpError("FORBIDDEN", "the address lacks the secret of this console", remedy);
    }
    return handle(directory, request.url!.slice(secret.length - 1), request, response);
  });
  try {
    await once(server.listen(port, DEV_HOST), "listening");
  } catch (error) {
    throw listenFailure(error, "--port", `${DEV_HOST}:${port}`);
  }
  const stop = waitForStopSignal();
  print(`Console: http://${DEV_HOST}:${(server.address() as AddressInfo).port}${secret}`);
  await stop;
  server.close();
  server.closeAllConnections();
}

/** The files come from this process, because the bundle of an application does not have them. */
async function handle(
  directory: SharedDirectory,
  path: string,
  request: IncomingMessage,
  response: ServerResponse,
): Promise<HttpResponse | undefined> {
  const file = /^\/(?:console\/([^?]*))?(?:\?|$)/.exec(path);
  if (file !== null) return consoleFile(file[1] ?? "index.html");
  const socket = await directory.connect("http").catch((error: Error) => {
    throw new HttpError("UNAVAILABLE", error.message, "Then reload the page");
  });
  response.once("close", () => socket.destroy());
  const result = await forward(request, response, { path, createConnection: () => socket });
  if (result === "responded") return undefined;
  const problem = "the store has closed during the request";
  if (request.method === "GET") throw new HttpError("UNAVAILABLE", problem, "Retry");
  throw new HttpError("OUTCOME_UNKNOWN", problem, "Check the result before you retry");
}
