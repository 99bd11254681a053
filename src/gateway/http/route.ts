/**
 * One line of the route table: what may be asked, what is answered, and by whom. The router, the
 * OpenAPI document and the tests of the page about it all read the same table.
 */
import type { JsonSchema } from "@valibot/to-json-schema";
import type { Bucket } from "../../client/api/bucket.ts";
import type { NodeMetrics } from "../../server/telemetry/node-metrics.ts";
import type { ScopeGuard, AuthRequirement } from "../auth/authenticator.ts";
import type { GatewayBackend, ServedNode, WireMode } from "../backend/gateway-backend.ts";
import type { Readiness } from "../backend/readiness.ts";
import type { HttpResponse } from "./response.ts";

export type HttpMethod = "GET" | "PUT" | "DELETE" | "POST";

/**
 * How the text of a parameter is read.
 *
 *     count    a number of owners, or one, quorum or all
 *     number   whole and not negative
 *     flag     true or false
 */
export type ParameterType = "text" | "count" | "number" | "flag";

export interface RouteParameter {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  readonly valueType: ParameterType;
  readonly description: string;
  /** If it is one of a few words. */
  readonly allowedValues?: readonly string[];
}

export interface BodySpec {
  readonly type: string;
  readonly description: string;
  readonly schema?: JsonSchema;
}

export interface Route {
  readonly method: HttpMethod;
  /** Its parameters in braces, each a whole segment. */
  readonly path: string;
  /** Of whoever asks, where tokens are asked for. */
  readonly auth: AuthRequirement;
  /** For programs that are made from the OpenAPI document. */
  readonly name: string;
  readonly description: string;
  readonly parameters: readonly RouteParameter[];
  readonly requestBody?: BodySpec;
  /** By status. What can go wrong everywhere is not repeated. */
  readonly responses: Readonly<Record<number, BodySpec | string>>;
  readonly handle: (
    request: RouteRequest,
    ctx: RouteContext,
  ) => HttpResponse | Promise<HttpResponse>;
}

/** A request that found its route. */
export interface RouteRequest {
  /** Parts of the path, as bytes: a key need not be text. */
  readonly pathParams: Readonly<Record<string, Uint8Array>>;
  /** What the query says, read as the table tells; what it does not say is not there. */
  readonly query: Readonly<Record<string, string | number | boolean>>;
  header(name: string): string | undefined;
  /** All of it. Rejects with a Problem when it is too much. */
  body(): Promise<Uint8Array>;
  /** Aborted when its answer has ended, or its client is gone. */
  closeSignal(): AbortSignal;
}

/** What a request has before it: the node, as whoever asks may use it, and what was counted. */

export class RouteContext {
  readonly #backend: GatewayBackend;
  readonly #metrics: NodeMetrics;
  readonly #guard: ScopeGuard;

  constructor(backend: GatewayBackend, metrics: NodeMetrics, guard: ScopeGuard) {
    this.#backend = backend;
    this.#metrics = metrics;
    this.#guard = guard;
  }

  get readiness(): Readiness {
    return this.#backend.readiness;
  }

  get node(): ServedNode {
    return this.#backend.node;
  }

  bucket(name: string, mode: WireMode): Bucket<Uint8Array> {
    return this.#backend.bucket(name, mode, this.#guard);
  }

  metrics(): string {
    const node = this.#backend.running;
    if (node === undefined) return this.#metrics.text(undefined);
    const hints = node.host.hints({ kind: "list" });
    return this.#metrics.text({ status: node.status(), hints, traffic: node.traffic });
  }
}
