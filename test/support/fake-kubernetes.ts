/** A Kubernetes API server with one StatefulSet, and the service account that may read it. */
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { Certificates } from "./certificates.ts";

const TOKEN = "service-account-token";

export class FakeKubernetes {
  replicas = 0;
  /** Any other value than 200 makes requests fail with that status. */
  status = 200;
  deletionTimestamp: string | undefined = undefined;
  readonly #certificates: Certificates = new Certificates("kubernetes");
  readonly #server: Server;

  static async start(statefulset: string): Promise<FakeKubernetes> {
    const api = new FakeKubernetes(statefulset);
    await once(api.#server.listen(0, "127.0.0.1"), "listening");
    return api;
  }

  private constructor(statefulset: string) {
    writeFileSync(join(this.serviceAccountDir, "token"), TOKEN);
    writeFileSync(join(this.serviceAccountDir, "namespace"), "shop");
    const { cert, key } = this.#certificates.make("node", "api");
    const options = { cert: readFileSync(cert), key: readFileSync(key) };
    this.#server = createServer(options, ({ url, headers }, response) => {
      const isKnown = url === `/apis/apps/v1/namespaces/shop/statefulsets/${statefulset}`;
      const isAllowed = isKnown && headers.authorization === `Bearer ${TOKEN}`;
      const { replicas, deletionTimestamp } = this;
      response.statusCode = isAllowed ? this.status : 403;
      response.end(JSON.stringify({ metadata: { deletionTimestamp }, spec: { replicas } }));
    });
  }

  get serviceAccountDir(): string {
    return this.#certificates.dir;
  }

  /** The variables that Kubernetes sets in every pod. */
  get env(): Readonly<Record<string, string>> {
    const { port } = this.#server.address() as AddressInfo;
    return { KUBERNETES_SERVICE_HOST: "127.0.0.1", KUBERNETES_SERVICE_PORT: `${port}` };
  }

  stop(): void {
    this.#server.close();
    this.#server.closeAllConnections();
    this.#certificates.remove();
  }
}
