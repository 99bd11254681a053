/** The routes for the jobs of an existing queue. The value of a job is raw bytes. */
import { existingQueues } from "../../client/api/queues/existing-queues.ts";
import { QueueClient } from "../../client/api/queues/queue-client.ts";
import type { JobInfo, JobState } from "../../client/api/queues/queue-contract.ts";
import { JOB_STATES } from "../../client/api/queues/queue-stats.ts";
import { bytesToBinary } from "../../core/base/utf8.ts";
import { HttpError } from "./http-error.ts";
import { PREVIEW_BYTES, valueDocument } from "./key-contents.ts";
import type { JobDocument, JobsDocument } from "./key-documents.ts";
import {
  COMMON_PARAMETERS,
  KEY_PARAMETERS,
  keyParam,
  parseCallOptions,
  PATH_ENCODING,
  query,
} from "./request-options.ts";
import { BYTES_TYPE, type HttpResponse, jsonResponse, keyFields } from "./response.ts";
import {
  BOOLEAN,
  component,
  INTEGER,
  jsonBody,
  KEY,
  list,
  NUMBER,
  object,
  oneOf,
  STRING,
} from "./response-schemas.ts";
import type { Route, RouteContext, RouteParameter, RouteRequest } from "./route.ts";

const PATH = "/v1/queues/{queue}/jobs";
const QUEUE: RouteParameter = {
  name: "queue",
  in: "path",
  valueType: "text",
  description: "The name of the queue",
};
const JOB = [QUEUE, ...KEY_PARAMETERS.filter(({ name }) => name !== "bucket")];
const LISTED_MAX = 100;
const LISTED_JOB = object(
  {
    id: STRING,
    state: oneOf(...JOB_STATES),
    at: NUMBER,
    failures: INTEGER,
    value: component("InspectedValue"),
  },
  { ...KEY, error: STRING, cron: STRING, timeZone: STRING },
);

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
  {
    method: "GET",
    path: PATH,
    auth: "token",
    name: "listJobs",
    description: `Lists the first ${LISTED_MAX} jobs in one state`,
    parameters: [QUEUE, PATH_ENCODING, stateParameter("The state of the jobs (default: ready)")],
    responses: {
      200: jsonBody(
        `The jobs, with the first ${PREVIEW_BYTES} bytes of their values`,
        object({ jobs: list(LISTED_JOB), hasMore: BOOLEAN }),
      ),
      404: "There is no such queue",
    },
    handle: listJobs,
  },
  {
    method: "DELETE",
    path: `${PATH}/{key}`,
    auth: "token",
    name: "cancelJob",
    description: "Cancels a job, or discards a dead letter",
    parameters: [
      ...JOB,
      stateParameter("The state that the job must have. A dead letter needs dead"),
    ],
    responses: { 204: "The job is removed", 404: "There is no such queue or job" },
    handle: async (request, ctx) => {
      const state = request.query["state"] as JobState | undefined;
      if (await queueOf(request, ctx).cancel(keyParam(request), state)) return { status: 204 };
      throw missingJob(state);
    },
  },
  {
    method: "POST",
    path: `${PATH}/{key}/replay`,
    auth: "token",
    name: "replayJob",
    description: "Enqueues a dead letter again",
    parameters: JOB,
    responses: { 204: "The job is committed", 404: "There is no such queue or dead letter" },
    handle: async (request, ctx) => {
      if (await queueOf(request, ctx).replay(keyParam(request))) return { status: 204 };
      throw missingJob("dead");
    },
  },
];

function stateParameter(description: string): RouteParameter {
  return { ...query("state", "text", description), allowedValues: JOB_STATES };
}

async function listJobs(request: RouteRequest, ctx: RouteContext): Promise<HttpResponse> {
  const state = (request.query["state"] ?? "ready") as JobState;
  const jobs: JobDocument[] = [];
  let hasMore = false;
  for await (const job of queueOf(request, ctx).list(state)) {
    hasMore = jobs.length === LISTED_MAX;
    if (hasMore) break;
    const { key, value, ...rest } = job as JobInfo<Uint8Array>;
    jobs.push({ ...keyFields(key), ...rest, value: valueDocument(value, PREVIEW_BYTES) });
  }
  return jsonResponse({ jobs, hasMore } satisfies JobsDocument);
}

function missingJob(state: JobState | undefined): HttpError {
  const problem = `the key has no job${state === undefined ? "" : ` in the state ${state}`}`;
  return new HttpError("NOT_FOUND", problem, "List the jobs again, because it may have changed");
}

/** A client for any other name would declare a queue. */
function queueOf({ pathParams }: RouteRequest, ctx: RouteContext): QueueClient {
  const name = bytesToBinary(pathParams["queue"]!);
  const access = existingQueues(ctx.scope).find((each) => each.name === name);
  if (access !== undefined) return new QueueClient(access);
  const remedy = "Check the name in /v1/queues, or start a worker, which declares its queue";
  throw new HttpError("NOT_FOUND", "there is no queue with this name", remedy);
}
