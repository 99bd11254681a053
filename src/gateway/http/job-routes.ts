/** The routes for the jobs of an existing queue. The value of a job is raw bytes. */
import { existingQueues } from "../../client/api/queues/existing-queues.ts";
import { QueueClient } from "../../client/api/queues/queue-client.ts";
import { bytesToBinary } from "../../core/base/utf8.ts";
import { HttpError } from "./http-error.ts";
import {
  COMMON_PARAMETERS,
  KEY_PARAMETERS,
  keyParam,
  parseCallOptions,
  query,
} from "./request-options.ts";
import { BYTES_TYPE } from "./response.ts";
import type { Route, RouteContext, RouteParameter, RouteRequest } from "./route.ts";

const PATH = "/v1/queues/{queue}/jobs";
const QUEUE: RouteParameter = {
  name: "queue",
  in: "path",
  valueType: "text",
  description: "The name of the queue",
};
const JOB = [QUEUE, ...KEY_PARAMETERS.filter(({ name }) => name !== "bucket")];

export const JOB_ROUTES: readonly Route[] = [
  {
    method: "POST",
    path: `${PATH}/{key}`,
    auth: "token",
    name: "enqueueJob",
    description: "Enqueues a job in an existing queue",
    parameters: [
      ...JOB,
      query("delayMs", "number", "The time until the job is due, in milliseconds"),
      query("at", "number", "The time at which the job is due, in milliseconds since 1970"),
      query("priority", "number", "Lets the job overtake the ready jobs of its tenant"),
      ...COMMON_PARAMETERS.filter(({ name }) => name === "timeoutMs" || name === "traceparent"),
    ],
    requestBody: { type: BYTES_TYPE, description: "The value, which most workers read as JSON" },
    responses: { 204: "The job is committed", 404: "There is no such queue" },
    handle: async (request, ctx) => {
      const queue = queueOf(request, ctx);
      await queue.enqueue(keyParam(request), await request.body(), parseCallOptions(request));
      return { status: 204 };
    },
  },
];

/** A client for any other name would declare a queue. */
function queueOf({ pathParams }: RouteRequest, ctx: RouteContext): QueueClient {
  const name = bytesToBinary(pathParams["queue"]!);
  const access = existingQueues(ctx.scope).find((each) => each.name === name);
  if (access !== undefined) return new QueueClient(access);
  const remedy = "Check the name in /v1/queues, or start a worker, which declares its queue";
  throw new HttpError("NOT_FOUND", "there is no queue with this name", remedy);
}
