/**
 * The HTTP server of `gramme dev`. It belongs to the supervisor, so the page outlives any node.
 *
 *     /             the console, with the controls of the development cluster
 *     /v1/dev       the processes and cut links; POST /v1/dev/actions changes them
 *     /v1/…         forwarded to the best connected node that runs
 *     /playground/  the simulator in the browser
 *     /nodes/n2/…   all of the above, but forwarded to n2
 */
import { once } from "node:events";
import type { IncomingMessage, Server, ServerResponse } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import * as v from "valibot";
import { consoleFile } from "../../gateway/http/console-routes.ts";
import { HttpError } from "../../gateway/http/http-error.ts";
import { parseJsonBody } from "../../gateway/http/json-body.ts";
import { type HttpResponse, jsonResponse } from "../../gateway/http/response.ts";
import { isLoopback } from "../../net/tcp/loopback.ts";
import type { DevNode } from "../node/dev-node.ts";
import { listenFailure } from "../node/gateways.ts";
import type { DevAction } from "../shared/dev-api.ts";
import { DEV_HOST } from "../shared/dev-control.ts";
import { mediaTypeOf, readPlaygroundFiles } from "./playground-files.ts";
import type { DevCluster } from "./dev-cluster.ts";
import { createProxy, forward } from "./proxy.ts";

const STARTUP_WAIT_MS = 4_000;
const STARTUP_POLL_MS = 50;
const ACTION_BYTES_MAX = 64 * 1024;
const LINKS = v.array(v.strictTuple([v.string(), v.string()]));
const ACTION: v.GenericSchema<unknown, DevAction> = v.variant("kind", [
  v.strictObject({
    kind: v.picklist(["kill", "pause", "resume", "restart", "wipe"]),
    node: v.string(),
  }),
  v.strictObject({ kind: v.literal("cut"), links: LINKS }),
  v.strictObject({ kind: v.literal("heal"), links: v.exactOptional(LINKS) }),
  v.strictObject({ kind: v.picklist(["add-node", "start-load", "stop-load"]) }),
]);

export class DevServer {
  readonly url: string;
  readonly #cluster: DevCluster;
  readonly #server: Server;
  #playground: ReadonlyMap<string, string> | undefined;

  static async listen(port: number, cluster: DevCluster): Promise<DevServer> {
    const server = new DevServer(port, cluster);
    try {
      await once(server.#server.listen(port, DEV_HOST), "listening");
    } catch (error) {
      throw listenFailure(error, "--console-port", `${DEV_HOST}:${port}`);
    }
    return server;
  }

  private constructor(port: number, cluster: DevCluster) {
    this.url = `http://${DEV_HOST}:${port}/`;
    this.#cluster = cluster;
    this.#server = createProxy((request, response) => this.#handle(request, response));
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }

  /** Returns undefined if the response comes from a node. */
  async #handle(
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<HttpResponse | undefined> {
    this.#rejectOtherSites(request);
    const [, id, target = "/"] = /^(?:\/nodes\/([^/]+)(?=\/))?(\/.*)$/.exec(request.url!) ?? [];
    const node = id === undefined ? undefined : this.#cluster.node(id);
    const path = target.split("?", 1)[0]!;
    const isRead = request.method === "GET" || request.method === "HEAD";
    if (path === "/v1/dev/actions" && request.method === "POST") {
      await this.#cluster.perform(await readAction(request));
      return jsonResponse(this.#cluster.view());
    }
    if (path === "/v1/dev" && isRead) return jsonResponse(this.#cluster.view());
    if (path === "/" && isRead) return consolePage();
    if (path.startsWith("/console/") && isRead) return consoleFile(path.slice("/console/".length));
    if (/^\/playground(\/|$)/.test(path) && isRead) return this.#playgroundFile(path);
    await this.#forward(request, response, target, node);
    return undefined;
  }

  #playgroundFile(path: string): HttpResponse {
    if (path === "/playground") {
      return { status: 308, headers: { location: "playground/" }, type: "text/plain", body: "" };
    }
    const name = path.slice("/playground/".length) || "index.html";
    const body = (this.#playground ??= readPlaygroundFiles()).get(name);
    if (body === undefined) {
      throw new HttpError("NO_SUCH_ROUTE", "the playground has no such file", "Open /playground/");
    }
    return { status: 200, type: mediaTypeOf(name), body };
  }

  /** A read moves on to the next node if one fails before it responds. A write is sent once. */
  async #forward(
    request: IncomingMessage,
    response: ServerResponse,
    path: string,
    chosen: DevNode | undefined,
  ): Promise<void> {
    if (chosen === undefined) await this.#waitForStartup();
    for (const node of chosen === undefined ? this.#cluster.liveNodes() : [chosen]) {
      if (node.state === "paused") continue;
      const port = this.#cluster.httpPortOf(node);
      const target = { host: DEV_HOST, port, agent: false, path, signal: node.interrupted };
      const result = await forward(request, response, target);
      if (result === "responded") return;
      if (request.method === "GET") continue;
      if (result === "refused") break;
      const problem = `${node.id} stopped responding, so the request may have taken effect`;
      throw new HttpError("OUTCOME_UNKNOWN", problem, "Check the result before you retry");
    }
    const problem = chosen === undefined ? "no node responds" : `${chosen.id} does not respond`;
    throw new HttpError("UNAVAILABLE", problem, "Restart or resume it in the console");
  }

  /** The address is printed before the nodes are up, and the first page should show no error. */
  async #waitForStartup(): Promise<void> {
    for (let waitedMs = 0; waitedMs < STARTUP_WAIT_MS; waitedMs += STARTUP_POLL_MS) {
      if (this.#cluster.liveNodes()[0]?.state !== "starting") return;
      await sleep(STARTUP_POLL_MS);
    }
  }

  /** A page of another site can neither choose `Host` (DNS rebinding) nor hide its `Origin`. */
  #rejectOtherSites({ headers: { host = "", origin } }: IncomingMessage): void {
    if (!isLoopback(host.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1"))) {
      const problem = "the Host header must be a loopback name or address";
      throw new HttpError("WRONG_HOST", problem, `Open ${this.url}`);
    }
    if (origin === undefined || origin === `http://${host}`) return;
    throw new HttpError("FORBIDDEN", "the request comes from another site", `Open ${this.url}`);
  }
}

/** The attribute makes the console show its controls, without probing for `/v1/dev` elsewhere. */
async function consolePage(): Promise<HttpResponse> {
  const page = await consoleFile("index.html");
  return { ...page, body: Buffer.from(page.body!).toString().replace("<html", "<html data-dev") };
}

async function readAction(request: IncomingMessage): Promise<DevAction> {
  if (!/^application\/json *(;|$)/i.test(request.headers["content-type"] ?? "")) {
    const remedy = "Set the header Content-Type: application/json";
    throw new HttpError("NOT_JSON", "the content type must be application/json", remedy);
  }
  let body = Buffer.alloc(0);
  for await (const chunk of request) {
    body = Buffer.concat([body, chunk as Buffer]);
    if (body.length <= ACTION_BYTES_MAX) continue;
    throw new HttpError("VALUE_TOO_LARGE", "the action is too large", "Send fewer links");
  }
  return parseJsonBody(body, ACTION);
}
