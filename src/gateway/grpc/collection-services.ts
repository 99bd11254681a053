/** The Counters, Sets, Maps and SortedSets services. Each call maps to one client library call. */
import type { ServiceImpl } from "@connectrpc/connect";
import type { Bucket } from "../../client/api/bucket.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import { bucketFor, type GrpcCallContext, toCallOptions } from "./request-options.ts";
import type { RequestOptions } from "./generated/gramme/v1/call_pb.ts";
import type {
  Counters,
  Maps,
  Location,
  Sets,
  SortedSets,
} from "./generated/gramme/v1/collections_pb.ts";

interface LocatedRequest {
  readonly location?: Location | undefined;
  readonly options?: RequestOptions | undefined;
}

/** Returns the bucket and key that a request addresses. */
function resolveLocation(
  backend: GatewayBackend,
  { location, options }: LocatedRequest,
  scope: GrpcCallContext,
): { readonly bucket: Bucket<Uint8Array>; readonly key: UserKey } {
  if (location === undefined) {
    throw new GrammeError("INVALID_ARGUMENT", "location is required", {
      hint: "Set location.key, and location.bucket unless you use the default bucket",
    });
  }
  return {
    bucket: bucketFor(backend, { bucket: location.bucket, options }, scope),
    key: location.key,
  };
}

export function counters(backend: GatewayBackend): ServiceImpl<typeof Counters> {
  const at = (
    request: LocatedRequest,
    scope: GrpcCallContext,
  ): ReturnType<Bucket<Uint8Array>["counter"]> => {
    const { bucket, key } = resolveLocation(backend, request, scope);
    return bucket.counter(key);
  };
  return {
    add: async (request, scope) => {
      const { amount = 1, options } = request;
      return { value: await at(request, scope).add(amount, toCallOptions(options, scope)) };
    },
    get: async (request, scope) => {
      return { value: await at(request, scope).value(toCallOptions(request.options, scope)) };
    },
    reset: async (request, scope) => {
      await at(request, scope).reset(toCallOptions(request.options, scope));
      return {};
    },
  };
}

export function sets(backend: GatewayBackend): ServiceImpl<typeof Sets> {
  const at = (
    request: LocatedRequest,
    scope: GrpcCallContext,
  ): ReturnType<Bucket<Uint8Array>["set"]> => {
    const { bucket, key } = resolveLocation(backend, request, scope);
    return bucket.set(key);
  };
  return {
    add: async (request, scope) => {
      return {
        added: await at(request, scope).add(request.members, toCallOptions(request.options, scope)),
      };
    },
    remove: async (request, scope) => {
      return {
        removed: await at(request, scope).delete(
          request.members,
          toCallOptions(request.options, scope),
        ),
      };
    },
    get: async (request, scope) => {
      return {
        members: [...(await at(request, scope).members(toCallOptions(request.options, scope)))],
      };
    },
  };
}

export function maps(backend: GatewayBackend): ServiceImpl<typeof Maps> {
  const at = (
    request: LocatedRequest,
    scope: GrpcCallContext,
  ): ReturnType<Bucket<Uint8Array>["map"]> => {
    const { bucket, key } = resolveLocation(backend, request, scope);
    return bucket.map(key);
  };
  return {
    set: async (request, scope) => {
      await at(request, scope).set(
        request.field,
        request.value,
        toCallOptions(request.options, scope),
      );
      return {};
    },
    add: async (request, scope) => {
      const { field, amount, options } = request;
      return { value: await at(request, scope).add(field, amount, toCallOptions(options, scope)) };
    },
    remove: async (request, scope) => {
      return {
        existed: await at(request, scope).delete(
          request.field,
          toCallOptions(request.options, scope),
        ),
      };
    },
    get: async (request, scope) => {
      const fields = await at(request, scope).entries(toCallOptions(request.options, scope));
      return { fields: Object.fromEntries(fields) };
    },
  };
}

export function sortedSets(backend: GatewayBackend): ServiceImpl<typeof SortedSets> {
  const at = (
    request: LocatedRequest,
    scope: GrpcCallContext,
  ): ReturnType<Bucket<Uint8Array>["sortedSet"]> => {
    const { bucket, key } = resolveLocation(backend, request, scope);
    return bucket.sortedSet(key);
  };
  return {
    set: async (request, scope) => {
      await at(request, scope).set(
        request.member,
        request.score,
        toCallOptions(request.options, scope),
      );
      return {};
    },
    add: async (request, scope) => {
      const { member, amount, options } = request;
      return { score: await at(request, scope).add(member, amount, toCallOptions(options, scope)) };
    },
    remove: async (request, scope) => {
      return {
        existed: await at(request, scope).delete(
          request.member,
          toCallOptions(request.options, scope),
        ),
      };
    },
    get: async (request, scope) => {
      const { reverse, limit, options } = request;
      const order = { reverse, ...(limit === 0 ? {} : { limit }) };
      const entries = await at(request, scope).entries(order, toCallOptions(options, scope));
      return { members: entries.map(([member, score]) => ({ member, score })) };
    },
  };
}
