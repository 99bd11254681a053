/** The services for counters and collections. Each call maps to one client library call. */
import type { AnyBucket } from "../../client/api/buckets/any-bucket.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import { keyFrom } from "./keys.ts";
import { bucketFor, type GrpcCallContext, toCallOptions, ttlOption } from "./request-options.ts";
import type { RequestOptions } from "./generated/gramme/v1/call_pb.ts";
import type {
  Collections,
  Counters,
  Lists,
  Maps,
  Location,
  Sets,
  SortedSets,
} from "./generated/gramme/v1/collections_pb.ts";
import type { Handlers } from "./unary-calls.ts";

interface LocatedRequest {
  readonly location?: Location | undefined;
  readonly options?: RequestOptions | undefined;
}

/** Returns the bucket and key that a request addresses. */
function resolveLocation(
  backend: GatewayBackend,
  { location }: LocatedRequest,
  scope: GrpcCallContext,
): { readonly bucket: AnyBucket; readonly key: UserKey } {
  if (location === undefined) {
    throw new GrammeError("INVALID_ARGUMENT", "location is required", {
      remedy: "Set location.key or location.tuple, and location.bucket for a named bucket",
    });
  }
  return {
    bucket: bucketFor(backend, location, scope),
    key: keyFrom(location.key, location.tuple),
  };
}

export function counters(backend: GatewayBackend): Handlers<typeof Counters> {
  const at = (
    request: LocatedRequest,
    scope: GrpcCallContext,
  ): ReturnType<AnyBucket["counter"]> => {
    const { bucket, key } = resolveLocation(backend, request, scope);
    return bucket.counter(key);
  };
  return {
    add: async (request, scope) => {
      const { amount = 1, ttlMs } = request;
      const options = { ...toCallOptions(request.options, scope), ...ttlOption(ttlMs) };
      return { value: await at(request, scope).add(amount, options) };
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

export function sets(backend: GatewayBackend): Handlers<typeof Sets> {
  const at = (
    request: LocatedRequest,
    scope: GrpcCallContext,
  ): ReturnType<AnyBucket["memberSet"]> => {
    const { bucket, key } = resolveLocation(backend, request, scope);
    return bucket.memberSet(key);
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

export function maps(backend: GatewayBackend): Handlers<typeof Maps> {
  const at = (
    request: LocatedRequest,
    scope: GrpcCallContext,
  ): ReturnType<AnyBucket["fieldMap"]> => {
    const { bucket, key } = resolveLocation(backend, request, scope);
    return bucket.fieldMap(key);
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

export function sortedSets(backend: GatewayBackend): Handlers<typeof SortedSets> {
  const at = (
    request: LocatedRequest,
    scope: GrpcCallContext,
  ): ReturnType<AnyBucket["sortedSet"]> => {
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

export function lists(backend: GatewayBackend): Handlers<typeof Lists> {
  const at = (
    request: LocatedRequest,
    scope: GrpcCallContext,
  ): ReturnType<AnyBucket["valueList"]> => {
    const { bucket, key } = resolveLocation(backend, request, scope);
    return bucket.valueList(key);
  };
  return {
    push: async (request, scope) => {
      const { values, front } = request;
      const options = toCallOptions(request.options, scope);
      if (!front) return { size: await at(request, scope).pushAll(values, options) };
      if (values.length === 1) {
        return { size: await at(request, scope).unshift(values[0]!, options) };
      }
      const problem = `a push to the front takes exactly one value, got ${values.length}`;
      const remedy = "Send one push for each value";
      throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
    },
    pop: async (request, scope) => {
      const options = toCallOptions(request.options, scope);
      const list = at(request, scope);
      const value = await (request.front ? list.shift(options) : list.pop(options));
      return value === undefined ? {} : { value };
    },
    trim: async (request, scope) => {
      const { start, end, options } = request;
      await at(request, scope).trim(start, end, toCallOptions(options, scope));
      return {};
    },
  };
}

export function collections(backend: GatewayBackend): Handlers<typeof Collections> {
  return {
    read: async (request, scope) => {
      const { bucket, key } = resolveLocation(backend, request, scope);
      const { limit, offset, reverse, min, max, pageToken, options } = request;
      const selector = { limit, offset, reverse, min, max, cursor: pageToken || undefined };
      const page = await bucket.collection(key).page(selector, toCallOptions(options, scope));
      const { type = "", size, items: members, cursor: nextPageToken = "" } = page;
      return { type, size, members, nextPageToken };
    },
    find: async (request, scope) => {
      const { bucket, key } = resolveLocation(backend, request, scope);
      const options = toCallOptions(request.options, scope);
      const { items, rank, size } = await bucket.collection(key).find(request.name, options);
      return rank === undefined ? { size } : { member: items[0]!, rank, size };
    },
  };
}
