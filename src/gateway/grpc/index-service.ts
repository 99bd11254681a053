/** The `gramme.v1.Indexes` service, which queries secondary indexes. */
import type { IndexRangeOptions, IndexValue } from "../../client/api/indexes/index-contract.ts";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import type {
  Indexes,
  IndexSelector,
  IndexValue as ValueMessage,
} from "./generated/gramme/v1/indexes_pb.ts";
import { pagesOf } from "./kv-service.ts";
import { allowManyListeners, bucketFor, toCallOptions } from "./request-options.ts";
import type { Handlers } from "./unary-calls.ts";

export function indexes(backend: GatewayBackend): Handlers<typeof Indexes> {
  return {
    getIndexStatus: async (request, call) => {
      const status = await bucketFor(backend, request, call).index(request.index).status();
      return { ...status, paths: [...status.paths] };
    },
    removeIndex: async (request, call) => {
      await bucketFor(backend, request, call).configure({ indexes: { [request.index]: null } });
      return {};
    },
    indexRange: (request, call) => {
      const { index, selector, reverse, limit, pageToken, options } = request;
      const range = bucketFor(backend, request, call)
        .index(index)
        .range({
          ...selectorOf(selector),
          reverse,
          limit: limit === 0 ? undefined : limit,
          cursor: pageToken === "" ? undefined : pageToken,
          ...toCallOptions(options, allowManyListeners(call)),
        });
      return pagesOf(range);
    },
    indexCount: async (request, call) => {
      const { index, selector, options } = request;
      const all = { ...selectorOf(selector), ...toCallOptions(options, allowManyListeners(call)) };
      return { count: BigInt(await bucketFor(backend, request, call).index(index).count(all)) };
    },
  };
}

function selectorOf(selector: IndexSelector | undefined): IndexRangeOptions {
  const { prefix = [], start = [], end = [] } = selector ?? {};
  return { prefix: valuesOf(prefix), start: valuesOf(start), end: valuesOf(end) };
}

function valuesOf(values: readonly ValueMessage[]): readonly IndexValue[] | undefined {
  return values.length === 0 ? undefined : values.map(({ kind }) => kind.value ?? null);
}
