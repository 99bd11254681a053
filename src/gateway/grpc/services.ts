/** Registers all gRPC services, and implements the small Health service. */
import { setTimeout as sleep } from "node:timers/promises";
import type { DescService, MessageInitShape } from "@bufbuild/protobuf";
import { Code, ConnectError } from "@connectrpc/connect";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import { admin } from "./admin-service.ts";
import { collections, counters, lists, maps, sets, sortedSets } from "./collection-services.ts";
import { Admin } from "./generated/gramme/v1/admin_pb.ts";
import {
  Collections,
  Counters,
  Lists,
  Maps,
  Sets,
  SortedSets,
} from "./generated/gramme/v1/collections_pb.ts";
import { Indexes } from "./generated/gramme/v1/indexes_pb.ts";
import { indexes } from "./index-service.ts";
import { KV } from "./generated/gramme/v1/kv_pb.ts";
import { Replica } from "./generated/gramme/v1/replica_pb.ts";
import {
  Health,
  type HealthCheckResponseSchema,
  HealthCheckResponse_ServingStatus as Status,
} from "./generated/grpc/health/v1/health_pb.ts";
import { ServerReflection } from "./generated/grpc/reflection/v1/reflection_pb.ts";
import * as v1alpha from "./generated/grpc/reflection/v1alpha/reflection_pb.ts";
import { KvService } from "./kv-service.ts";
import { catalogue } from "./catalogue-service.ts";
import { Catalogue } from "./generated/gramme/v1/catalogue_pb.ts";
import { Reflection } from "./reflection-service.ts";
import { replica } from "./replica-service.ts";
import type { Handlers, Routes } from "./unary-calls.ts";

const COLLECTIONS = [Counters, Sets, Maps, SortedSets, Lists, Collections];
export const SERVICES: readonly DescService[] = [
  KV,
  ...COLLECTIONS,
  Indexes,
  Catalogue,
  Replica,
  Admin,
  Health,
  ServerReflection,
];

export function registerServices(router: Routes, backend: GatewayBackend): void {
  const names = new Set(SERVICES.map(({ typeName }) => typeName));
  const reflection = new Reflection(
    [...SERVICES, v1alpha.ServerReflection].map(({ file }) => file),
  );
  router
    .service(KV, new KvService(backend))
    .service(Counters, counters(backend))
    .service(Sets, sets(backend))
    .service(Maps, maps(backend))
    .service(SortedSets, sortedSets(backend))
    .service(Lists, lists(backend))
    .service(Collections, collections(backend))
    .service(Indexes, indexes(backend))
    .service(Catalogue, catalogue(backend))
    .service(Replica, replica(backend))
    .service(Admin, admin(backend))
    .service(Health, health(backend, names))
    .service(ServerReflection, { serverReflectionInfo: (request) => reflection.respond(request) })
    .service(v1alpha.ServerReflection, {
      serverReflectionInfo: (request) => reflection.respond(request),
    });
}

/** How often a Health watch checks for a status change. */

const POLL_INTERVAL_MS = 1_000;

type HealthResponse = MessageInitShape<typeof HealthCheckResponseSchema>;

/**
 * The standard health service for load balancers and orchestrators. All services in `names` share
 * one status, because a node can serve either all of them or none.
 */
function health(backend: GatewayBackend, names: ReadonlySet<string>): Handlers<typeof Health> {
  const isKnown = (service: string): boolean => service === "" || names.has(service);
  const { readiness } = backend;
  const currentStatus = (): Status =>
    readiness.reasons.length === 0 ? Status.SERVING : Status.NOT_SERVING;
  return {
    check: ({ service }) => {
      if (isKnown(service)) return { status: currentStatus() };
      throw new ConnectError(`unknown service ${service}`, Code.NotFound);
    },
    watch: async function* ({ service }, { signal }): AsyncGenerator<HealthResponse> {
      const stopSignal = AbortSignal.any([signal, readiness.leaving]);
      let lastStatus: Status | undefined;
      while (!signal.aborted) {
        const status = isKnown(service) ? currentStatus() : Status.SERVICE_UNKNOWN;
        if (status !== lastStatus) yield { status };
        lastStatus = status;
        if (readiness.leaving.aborted) return;
        await sleep(POLL_INTERVAL_MS, undefined, { signal: stopSignal }).catch(() => {});
      }
    },
  };
}
