/** Nodes in this process with all their ports open, and the detection of what harms them. */
import { once } from "node:events";
import { connect, type Socket } from "node:net";
import { GrpcGateway } from "#src/gateway/grpc/grpc-gateway.ts";
import { HttpGateway } from "#src/gateway/http/http-gateway.ts";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import type { RunningNode } from "#src/server/lifecycle/start-node.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { TurnMeter } from "../../support/turn-meter.ts";
import type { FieldValues } from "./field-values.ts";

export interface FuzzedNode {
  readonly node: RunningNode;
  readonly redis: RespServer;
  readonly http: HttpGateway;
  readonly grpc: GrpcGateway;
}

/** The generator and the client of one protocol. */
export interface FuzzedPort<Request = unknown> {
  readonly name: string;
  /** The number of requests that are sent together. */
  readonly roundRequests: number;
  draw(values: FieldValues, target: FuzzedNode): Request;
  /** Returns what to print if the request causes a failure. */
  describe(request: Request): unknown;
  /** Resolves when all requests have a response. Rejects if a response reveals a defect. */
  send(requests: readonly Request[], target: FuzzedNode): Promise<RoundResult>;
}

export interface RoundResult {
  /** The requests that got a response, or on which the node closed the connection. */
  readonly handled: number;
  /** Those among them that did not get an error. */
  readonly succeeded: number;
}

const ANY_PORT = { listen: "127.0.0.1:0" };

export class FuzzedCluster implements AsyncDisposable {
  readonly nodes: FuzzedNode[] = [];
  /** The first error that stopped a node, or that a gateway did not expect. */
  error: unknown = undefined;
  readonly #cluster: LocalCluster;
  readonly #turns = new TurnMeter();

  /** With three nodes, each key has two replicas, so the third node forwards every request. */
  static async start(count: 1 | 3): Promise<FuzzedCluster> {
    const settings = { partitions: 16, replicas: Math.min(count, 2), limits: { drainMs: 1 } };
    const cluster = new FuzzedCluster(await LocalCluster.start({ count, settings }));
    for (const node of cluster.#cluster.nodes) {
      node.host.onFatal(cluster.#onError);
      const options = { onBug: cluster.#onError, limits: { drainMs: 1 } };
      const http = await HttpGateway.listen(ANY_PORT, options);
      const grpc = await GrpcGateway.listen(ANY_PORT, options);
      http.serve(node);
      grpc.serve(node);
      cluster.nodes.push({ node, http, grpc, redis: await RespServer.start(node, ANY_PORT) });
    }
    return cluster;
  }

  private constructor(cluster: LocalCluster) {
    this.#cluster = cluster;
    // The test runner would end the test at once, without the request that caused the error.
    process.setUncaughtExceptionCaptureCallback(this.#onError);
    process.removeAllListeners("unhandledRejection");
  }

  /** Returns the CPU time of the longest turn of the event loop since the previous call. */
  takeLongestTurnMs(): number {
    for (const events of this.#cluster.events) events.length = 0;
    return this.#turns.takeLongestMs();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#turns[Symbol.dispose]();
    const gateways = this.nodes.flatMap(({ redis, http, grpc }) => [redis, http, grpc]);
    await Promise.all(gateways.map((gateway) => gateway.close()));
    await this.#cluster.stop();
    process.setUncaughtExceptionCaptureCallback(null);
  }

  readonly #onError = (error: unknown): void => {
    this.error ??= error;
  };
}

/** Opens a connection. A node may reset it, which only closes it. */
export async function dial(address: string): Promise<Socket> {
  const socket = connect({ port: Number(address.split(":")[1]), host: "127.0.0.1", noDelay: true });
  await once(socket, "connect");
  return socket.on("error", () => {});
}
