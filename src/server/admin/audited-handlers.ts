/**
 * Records the calls of admin methods in the audit log. Every port calls the same handlers, so this
 * is the only place that does.
 */
import { LOCAL_CLIENT, type RequestClient } from "../../core/protocol/request-client.ts";
import {
  ADMIN_METHODS,
  type AdminHandlers,
  type AdminMethod,
  type AdminParams,
  isAudited,
} from "../../net/admin-methods.ts";
import { clientFields } from "../../net/auth/access-events.ts";
import type { AuditEvent } from "../runtime/events.ts";

/** The parameters of a change to a large layout are truncated to this length. */
const PARAMETERS_LENGTH_MAX = 2_048;

type Handler = (params: object, client?: RequestClient) => object | Promise<object>;
type CommandEvent = Extract<AuditEvent, { readonly kind: "admin-command" }>;

/** Returns handlers that emit an event when a call has ended, before they return its result. */
export function withAudit(
  handlers: AdminHandlers,
  emit: (event: AuditEvent) => void,
): AdminHandlers {
  const audited: Record<string, unknown> = { ...handlers };
  for (const action of ADMIN_METHODS.filter(isAudited)) {
    const handler = handlers[action] as Handler;
    audited[action] = (params: object, client = LOCAL_CLIENT): ReturnType<Handler> => {
      const record = (result: object): object => {
        const parameters = JSON.stringify(params).slice(0, PARAMETERS_LENGTH_MAX);
        const call = { action, parameters: parameters === "{}" ? "" : parameters };
        emit({ kind: "admin-command", ...clientFields(client), ...call, ...outcomeOf(result) });
        return result;
      };
      const result = handler(params, client);
      if (isClientListing(action, params)) return result;
      return result instanceof Promise ? result.then(record) : record(result);
    };
  }
  return audited as AdminHandlers;
}

/** `CLIENT LIST` shares its method with `CLIENT KILL`, and some libraries poll it. */
function isClientListing(method: AdminMethod, params: object): boolean {
  if (method !== "clients.command") return false;
  return (params as AdminParams<typeof method>).args[1]?.toUpperCase() === "LIST";
}

function outcomeOf(result: object): Pick<CommandEvent, "result" | "problem"> {
  const { kind, problem = "" } = result as { readonly kind?: string; readonly problem?: string };
  switch (kind) {
    case "rejected":
      return { result: "failed", problem };
    case "outdated":
      return { result: "failed", problem: "another layout change was agreed first" };
    case "unavailable":
      return { result: "failed", problem: "too few layout voters are reachable" };
    case "unknown":
      return { result: "unknown", problem: "the change was proposed but not confirmed" };
    default:
      return { result: "succeeded", problem: "" };
  }
}
