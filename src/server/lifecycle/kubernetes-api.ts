/** Reads the replica count of a StatefulSet from the Kubernetes API, with a service account. */
import { readFile } from "node:fs/promises";
import type { IncomingMessage } from "node:http";
import { get } from "node:https";
import { join } from "node:path";
import * as v from "valibot";

/** `cause` distinguishes a StatefulSet that is gone from a denied or a failed request. */
export type ReplicaCount =
  | { readonly count: number }
  | { readonly problem: string; readonly cause: "deleted" | "denied" | "failed" };

const TIMEOUT_MS = 3_000;
/** Above the size limit of a Kubernetes object. */
const BODY_LENGTH_MAX = 4 * 1024 * 1024;

const STATEFULSET = v.object({
  metadata: v.object({ deletionTimestamp: v.nullish(v.string()) }),
  spec: v.object({
    replicas: v.pipe(v.number(), v.safeInteger(), v.minValue(0)),
    ordinals: v.nullish(v.object({ start: v.optional(v.number()) })),
  }),
});

/** Never rejects. */
export async function readReplicaCount(
  name: string,
  serviceAccountDir: string,
  signal: AbortSignal,
): Promise<ReplicaCount> {
  const deleted: ReplicaCount = {
    problem: `StatefulSet ${name} does not exist or is being deleted`,
    cause: "deleted",
  };
  const describe = (detail: string): string =>
    `cannot read StatefulSet ${name} from the Kubernetes API (${detail})`;
  try {
    const { status, body } = await fetchStatefulSet(name, serviceAccountDir, signal);
    if (status === 404) return deleted;
    if (status === 401 || status === 403) {
      const detail = `status ${status}; allow the pod's service account to get this StatefulSet`;
      return { problem: describe(detail), cause: "denied" };
    }
    if (status !== 200) throw new Error(`status ${status}`);
    const { metadata, spec } = v.parse(STATEFULSET, JSON.parse(body));
    if (typeof metadata.deletionTimestamp === "string") return deleted;
    if ((spec.ordinals?.start ?? 0) !== 0) throw new Error("spec.ordinals.start must be 0");
    return { count: spec.replicas };
  } catch (error) {
    return { problem: describe((error as Error).message), cause: "failed" };
  }
}

async function fetchStatefulSet(
  name: string,
  serviceAccountDir: string,
  signal: AbortSignal,
): Promise<{ readonly status: number | undefined; readonly body: string }> {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port = "443" } = process.env;
  if (host === undefined) throw new Error("KUBERNETES_SERVICE_HOST is not set");
  // The files are read for every request, because Kubernetes rotates the token.
  const read = async (file: string): Promise<string> =>
    (await readFile(join(serviceAccountDir, file), "utf8")).trim();
  const [token, ca, namespace] = [
    await read("token"),
    await read("ca.crt"),
    await read("namespace"),
  ];
  const request = get({
    host,
    port,
    path: `/apis/apps/v1/namespaces/${namespace}/statefulsets/${name}`,
    headers: { authorization: `Bearer ${token}`, accept: "application/json" },
    ca,
    // Explicit, so that NODE_TLS_REJECT_UNAUTHORIZED cannot expose the token.
    rejectUnauthorized: true,
    signal,
  });
  const timeout = new Error(`no response within ${TIMEOUT_MS} ms`);
  const timer = setTimeout(() => request.destroy(timeout), TIMEOUT_MS);
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      request.on("response", resolve).on("error", reject);
    });
    let body = "";
    for await (const chunk of response.setEncoding("utf8")) {
      body += chunk as string;
      if (body.length > BODY_LENGTH_MAX) throw new Error("the response is too large");
    }
    return { status: response.statusCode, body };
  } finally {
    clearTimeout(timer);
  }
}
