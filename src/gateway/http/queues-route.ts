/** The route that returns the statistics of the queues. */
import { existingQueues } from "../../client/api/queues/existing-queues.ts";
import { JOB_STATES, type QueueStats } from "../../client/api/queues/queue-stats.ts";
import { assertWithinRate } from "../auth/authorized-backend.ts";
import type { QueueDocument } from "./key-documents.ts";
import { jsonResponse, keyFields } from "./response.ts";
import {
  INTEGER,
  jsonBody,
  KEY,
  list,
  object,
  oneOf,
  STRING,
  STRINGS,
} from "./response-schemas.ts";
import type { Route } from "./route.ts";

const QUEUE = object(
  { name: STRING },
  {
    counts: object(Object.fromEntries(JOB_STATES.map((state) => [state, INTEGER]))),
    capped: STRINGS,
    oldestDue: object({ state: oneOf(...JOB_STATES), ageMs: INTEGER }, KEY),
  },
);

export const QUEUES_ROUTE: Route = {
  method: "GET",
  path: "/v1/queues",
  auth: "token",
  name: "listQueues",
  description: "Returns recent statistics of the queues that the token may monitor or read",
  parameters: [],
  responses: {
    200: jsonBody(
      "The queues. One that could not be read has only a name",
      object({ queues: list(QUEUE) }),
    ),
  },
  handle: async (_request, ctx) => {
    const { access } = ctx;
    if (access !== undefined) assertWithinRate(access);
    const mayRead = (name: string): boolean => access?.allows("read", `${name}/`) ?? true;
    const names = existingQueues(ctx.scope)
      .map(({ name }) => name)
      .filter((name) => mayRead(name) || access!.allows("monitor"));
    const stats = names.length === 0 ? undefined : await ctx.queues.recent();
    return jsonResponse({
      queues: names.map((name) => queueDocument(name, stats!.get(name), mayRead(name))),
    });
  },
};

export function queueDocument(
  name: string,
  stats: QueueStats | undefined,
  showsKey: boolean,
): QueueDocument {
  if (stats === undefined) return { name };
  const { counts, capped, oldestDue } = stats;
  if (oldestDue === undefined) return { name, counts, capped };
  const { key, ...rest } = oldestDue;
  return { name, counts, capped, oldestDue: { ...(showsKey && keyFields(key)), ...rest } };
}
