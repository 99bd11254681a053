/**
 * Health as balancers and orchestrators ask for it. There is one answer for the whole node: where
 * one service can be served, all can.
 */
import type { MessageInitShape } from "@bufbuild/protobuf";
import { Code, ConnectError, type ServiceImpl } from "@connectrpc/connect";
import { setTimeout as sleep } from "node:timers/promises";
import type { Backstage } from "../backend/backstage.ts";
import {
  type Health,
  type HealthCheckResponseSchema,
  HealthCheckResponse_ServingStatus as Status,
} from "./generated/grpc/health/v1/health_pb.ts";

const LOOK_EVERY_MS = 1_000;

type Told = MessageInitShape<typeof HealthCheckResponseSchema>;

/** `names`: of the services that there are. */
export function health(
  backstage: Backstage,
  names: ReadonlySet<string>,
): ServiceImpl<typeof Health> {
  const isKnown = (service: string): boolean => service === "" || names.has(service);
  const { readiness } = backstage;
  const now = (): Status => (readiness.reasons.length === 0 ? Status.SERVING : Status.NOT_SERVING);
  return {
    check: ({ service }) => {
      if (isKnown(service)) return { status: now() };
      throw new ConnectError(`there is no service ${service}`, Code.NotFound);
    },
    watch: async function* ({ service }, { signal }): AsyncGenerator<Told> {
      const over = AbortSignal.any([signal, readiness.leaving]);
      let told: Status | undefined;
      while (!signal.aborted) {
        const status = isKnown(service) ? now() : Status.SERVICE_UNKNOWN;
        if (status !== told) yield { status };
        told = status;
        if (readiness.leaving.aborted) return;
        await sleep(LOOK_EVERY_MS, undefined, { signal: over }).catch(() => {});
      }
    },
  };
}
