/** Everything that can be called here. */
import type { ConnectRouter } from "@connectrpc/connect";
import type { Backstage } from "../backend/backstage.ts";
import { admin } from "./admin-service.ts";
import { counters, maps, sets, sortedSets } from "./collection-services.ts";
import { Admin } from "./generated/gramme/v1/admin_pb.ts";
import { Counters, Maps, Sets, SortedSets } from "./generated/gramme/v1/collections_pb.ts";
import { Kademlia } from "./generated/gramme/v1/kademlia_pb.ts";
import { KV } from "./generated/gramme/v1/kv_pb.ts";
import { Replica } from "./generated/gramme/v1/replica_pb.ts";
import { Health } from "./generated/grpc/health/v1/health_pb.ts";
import { ServerReflection } from "./generated/grpc/reflection/v1/reflection_pb.ts";
import * as early from "./generated/grpc/reflection/v1alpha/reflection_pb.ts";
import { health } from "./health-service.ts";
import { kademlia } from "./kademlia-service.ts";
import type { KvService } from "./kv-service.ts";
import { Reflection } from "./reflection-service.ts";
import { replica } from "./replica-service.ts";

const COLLECTIONS = [Counters, Sets, Maps, SortedSets];
const SERVICES = [KV, ...COLLECTIONS, Replica, Admin, Kademlia, Health, ServerReflection];

export function registerServices(router: ConnectRouter, backstage: Backstage, kv: KvService): void {
  const names = new Set(SERVICES.map(({ typeName }) => typeName));
  const reflection = new Reflection([...SERVICES, early.ServerReflection].map(({ file }) => file));
  router
    .service(KV, kv)
    .service(Counters, counters(backstage))
    .service(Sets, sets(backstage))
    .service(Maps, maps(backstage))
    .service(SortedSets, sortedSets(backstage))
    .service(Replica, replica(backstage))
    .service(Admin, admin(backstage))
    .service(Kademlia, kademlia(backstage))
    .service(Health, health(backstage, names))
    .service(ServerReflection, { serverReflectionInfo: (asked) => reflection.answer(asked) })
    .service(early.ServerReflection, { serverReflectionInfo: (asked) => reflection.answer(asked) });
}
