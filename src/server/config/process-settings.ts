/**
 * The settings of `gramme start` that belong to the process around the node (gateways, logging and
 * shutdown), and the list of all settings.
 */
import * as v from "valibot";
import { LOG_LEVELS, SLOW_MS_DEFAULT } from "./log-level.ts";
import { PROCESSES } from "./member-settings.ts";
import { LOCAL_ENTRIES, type ResolvedSettings, SHARED_ENTRIES } from "./node-settings.ts";
import { OVERLAY } from "./overlay-settings.ts";
import {
  listSettings,
  RELOADABLE,
  section,
  type Setting,
  setting,
  validate,
  type ValuesOf,
} from "./setting.ts";
import { SettingsError } from "./settings-error.ts";
import {
  ADDRESS,
  BOOLEAN,
  duration,
  MINUTE,
  oneOf,
  ORIGINS,
  type SettingSchema,
  text,
} from "./value-schemas.ts";

export type ProcessSettings = ValuesOf<typeof PROCESS>;
/** The settings that every gateway has. */
export type ListenerSettings = ValuesOf<typeof GRPC>;

const DELAY = duration(0, 10 * MINUTE);

const SECRET_FILE = setting(
  text("a path like /etc/gramme/secret"),
  undefined,
  "File with the secret that authenticates nodes and protects contexts; or set GRAMME_SECRET",
  { flag: "--secret-file <path>", helpAll: "Security", isClusterWide: true },
);

const HTTP = section({
  listen: setting(ADDRESS, undefined, "Address of the HTTP gateway", {
    flag: "--http <host:port>",
    help: "Gateways",
  }),
  allowAnonymous: allowAnonymous("HTTP"),
  corsOrigins: setting(ORIGINS, undefined, "Origins whose web pages may call the HTTP gateway", {
    flag: "--http-cors-origins <origin,...>",
    helpAll: "Gateways",
  }),
  shutdownDelayMs: setting(
    DELAY,
    0,
    "On shutdown, keep serving this long while /readyz reports that the node is not ready",
    { flag: "--shutdown-delay <time>", helpAll: "Logging and shutdown" },
  ),
});

const GRPC = section({
  listen: setting(ADDRESS, undefined, "Address of the gRPC gateway", {
    flag: "--grpc <host:port>",
    help: "Gateways",
  }),
  allowAnonymous: allowAnonymous("gRPC"),
});

const REDIS = section({
  listen: setting(ADDRESS, undefined, "Address of the Redis gateway", {
    flag: "--redis <host:port>",
    help: "Gateways",
  }),
  cluster: setting(ADDRESS, undefined, "Address of the gateway for Redis Cluster clients", {
    flag: "--redis-cluster <host:port>",
    helpAll: "Gateways",
  }),
  clusterPublished: setting(
    ADDRESS,
    undefined,
    "The one address, such as a load balancer, that Redis Cluster clients use for all slots",
    { flag: "--redis-cluster-published <host:port>", helpAll: "Gateways" },
  ),
  allowAnonymous: allowAnonymous("Redis"),
});

const LOG = section({
  level: setting(oneOf(LOG_LEVELS), "info", "Write log lines of this level and above to stderr", {
    ...RELOADABLE,
    flag: "--log <level>",
    helpAll: "Logging and shutdown",
  }),
  slowMs: setting(
    DELAY,
    SLOW_MS_DEFAULT,
    "Log each request that takes this long, and list it in gramme top and SLOWLOG",
    {
      ...RELOADABLE,
      flag: "--log-slow <time>",
      helpAll: "Logging and shutdown",
    },
  ),
});

export const PROCESS = section({
  processes: setting(
    PROCESSES,
    1,
    "Number of processes that share the work of this node, one per core",
    {
      flag: "--processes <count>",
      help: "Node",
      howToChange: "replace the node with `gramme layout apply --replace`",
    },
  ),
  secretFile: SECRET_FILE,
  tokens: setting(
    text("a path like /etc/gramme/tokens"),
    undefined,
    "File of access tokens that clients need on every port, created with gramme tokens",
    { flag: "--tokens <file>", help: "Security", defaultText: "no authentication" },
  ),
  // The default is below the 30 s after which Kubernetes kills a process.
  shutdownTimeoutMs: setting(
    DELAY,
    25_000,
    "Exit after this time even if the shutdown has not finished",
    { flag: "--shutdown-timeout <time>", helpAll: "Logging and shutdown" },
  ),
  statefulset: setting(
    text("the name of a StatefulSet, like gramme", /^[a-z0-9][a-z0-9.-]*$/),
    undefined,
    "Kubernetes StatefulSet of this pod; members beyond its replica count are removed",
    { flag: "--statefulset <name>", helpAll: "Membership" },
  ),
  serviceAccountDir: setting(
    text("a path like /var/run/secrets/kubernetes.io/serviceaccount"),
    "/var/run/secrets/kubernetes.io/serviceaccount",
    "Directory with the token, CA certificate and namespace for reading the StatefulSet",
    { flag: "--service-account-dir <path>", helpAll: "Membership" },
  ),
  http: v.optional(HTTP, {}),
  grpc: v.optional(GRPC, {}),
  redis: v.optional(REDIS, {}),
  log: v.optional(LOG, {}),
});

export const PROCESS_SETTINGS: readonly Setting[] = listSettings(PROCESS);

/** Every setting of `gramme start` and of the configuration file. */
export const SETTINGS: readonly Setting[] = [
  ...listSettings(section({ ...LOCAL_ENTRIES, ...SHARED_ENTRIES })),
  ...listSettings(OVERLAY, "overlay"),
  ...PROCESS_SETTINGS,
];

/** The settings that `gramme dev` passes on to each of its nodes. */
export const SHARED_SETTINGS: readonly Setting[] = SETTINGS.filter(
  (each) =>
    (each.section || each.field) in SHARED_ENTRIES ||
    ["secretFile", "http.corsOrigins"].includes(each.name),
);

/** Validates the value of one setting from a flag, a variable or a file. */
export function validateSetting(declared: Setting, input: unknown): unknown {
  const { name, schema } = declared;
  try {
    return validate(schema, input, name);
  } catch (error) {
    if (!(error instanceof SettingsError)) throw error;
    const remedy = `run gramme config explain ${name} for details`;
    throw Object.assign(error, { remedy });
  }
}

/** Throws a SettingsError if a gateway has options but no address. */
export function checkGateways({ http, grpc, redis }: ProcessSettings): void {
  if (redis.clusterPublished !== undefined && redis.cluster === undefined) {
    const remedy = "enable the listener with --redis-cluster, or remove redis.clusterPublished";
    const problem = "requires --redis-cluster";
    throw new SettingsError("redis.clusterPublished", undefined, problem, remedy);
  }
  const orphans = {
    "http.allowAnonymous": http.listen === undefined && http.allowAnonymous,
    "http.corsOrigins": http.listen === undefined && http.corsOrigins,
    "http.shutdownDelayMs": http.listen === undefined && http.shutdownDelayMs,
    "grpc.allowAnonymous": grpc.listen === undefined && grpc.allowAnonymous,
    "redis.allowAnonymous": (redis.listen ?? redis.cluster) === undefined && redis.allowAnonymous,
  };
  for (const [name, value] of Object.entries(orphans)) {
    if (!value) continue;
    const gateway = name.split(".")[0]!;
    const flags = gateway === "redis" ? "--redis or --redis-cluster" : `--${gateway}`;
    throw new SettingsError(
      name,
      undefined,
      `requires ${flags}`,
      `enable the gateway with ${flags}, or remove ${name}`,
    );
  }
}

/** Returns the ordinal of a pod of the StatefulSet, or undefined for any other name. */
export function podOrdinal(statefulset: string, name: string): number | undefined {
  const [, prefix, ordinal] = /^(.*)-(0|[1-9][0-9]*)$/.exec(name) ?? [];
  return prefix === statefulset ? Number(ordinal) : undefined;
}

/** Throws a SettingsError if the node cannot follow the replica count of its StatefulSet. */
export function checkStatefulSet(
  { statefulset }: ProcessSettings,
  { id, autoJoin }: ResolvedSettings,
): void {
  if (statefulset === undefined) return;
  if (podOrdinal(statefulset, id) === undefined) {
    const remedy = `set --id to the name of the pod, such as ${statefulset}-0`;
    throw new SettingsError("statefulset", statefulset, `${id} is not one of its pods`, remedy);
  }
  if (autoJoin) return;
  const remedy = "add --bootstrap-expect, or --join with --auto-join";
  const problem = "new pods could not join the cluster";
  throw new SettingsError("statefulset", statefulset, problem, remedy);
}

function allowAnonymous(protocol: string): SettingSchema<boolean> {
  const description = `Accept ${protocol} clients from other machines without a token`;
  const flag = `--${protocol.toLowerCase()}-allow-anonymous`;
  return setting(BOOLEAN, false, description, { flag, helpAll: "Gateways" });
}
