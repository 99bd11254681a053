/**
 * The definition of a route: its parameters, responses and handler. The router, the OpenAPI
 * document and the documentation tests all read these definitions.
 */
import type { JsonSchema } from "@valibot/to-json-schema";
import type { AnyBucket } from "../../client/api/buckets/any-bucket.ts";
import type { StoreScope } from "../../client/api/store-scope.ts";
import type { BucketListing } from "../../client/api/key-counts.ts";
import type { RowBackend } from "../../client/scan/row-backend.ts";
import type { BucketRules } from "../../core/model/buckets/catalogue.ts";
import type { GrantsView } from "../../core/node/reports/cluster-view.ts";
import { type NodeStatus, withoutKeys } from "../../core/node/reports/status.ts";
import type { RequestClient } from "../../core/protocol/request-client.ts";
import type { TokenAccess } from "../../net/auth/token-access.ts";
import type { Authenticator, ScopeGuard, AuthRequirement } from "../auth/authenticator.ts";
import type { ClusterMonitor } from "../backend/cluster-monitor.ts";
import type { GatewayBackend, ServedNode } from "../backend/gateway-backend.ts";
import type { QueueMonitor } from "../backend/queue-monitor.ts";
import type { Readiness } from "../backend/readiness.ts";
import type { UpstashLayer, UpstashRequest } from "../redis/upstash-layer.ts";
import type { HttpResponse } from "./response.ts";

export type HttpMethod = "GET" | "PUT" | "PATCH" | "DELETE" | "POST";

/**
 * How a parameter's text is parsed.
 *
 *     count    a number of replicas, or a level such as quorum
 *     number   a non-negative integer
 *     flag     true or false
 */
export type ParameterType = "text" | "count" | "number" | "flag";

export interface RouteParameter {
  readonly name: string;
  readonly in: "path" | "query" | "header";
  readonly valueType: ParameterType;
  readonly description: string;
  /** The allowed values, if the parameter is an enumeration. */
  readonly allowedValues?: readonly string[];
}

export interface BodySpec {
  readonly type: string;
  readonly description: string;
  /** For a stream, it describes one line or the data of one event. Raw bytes have no schema. */
  readonly schema?: JsonSchema;
}

export interface Route {
  readonly method: HttpMethod;
  /** The path template. A parameter in braces matches one whole segment. */
  readonly path: string;
  /** The credential required when the gateway has a token file. */
  readonly auth: AuthRequirement;
  /** Set for a GET that has an effect, so that pages of other sites may not send it. */
  readonly changesState?: true;
  /** Set if the route's clients expect a string as the field `error`. */
  readonly hasTextErrors?: true;
  /** The OpenAPI `operationId`, which generated clients use as the method name. */
  readonly name: string;
  readonly description: string;
  readonly parameters: readonly RouteParameter[];
  readonly requestBody?: BodySpec;
  /** Responses by status. Errors that every route can return are omitted. */
  readonly responses: Readonly<Record<number, BodySpec | string>>;
  /** The descriptions of the headers of a successful response, by name. */
  readonly responseHeaders?: Readonly<Record<string, string>>;
  readonly handle: (
    request: RouteRequest,
    ctx: RouteContext,
  ) => HttpResponse | Promise<HttpResponse>;
}

/** A request that matched a route. */
export interface RouteRequest {
  /** Path parameters as bytes, because a key need not be text. */
  readonly pathParams: Readonly<Record<string, Uint8Array>>;
  /** The query parameters present in the request, parsed by their declared types. */
  readonly query: Readonly<Record<string, string | number | boolean>>;
  header(name: string): string | undefined;
  /** Reads the whole body. Rejects with an HttpError if it exceeds a limit. */
  body(): Promise<Uint8Array>;
  /** Returns a signal that is aborted when the response ends or the client disconnects. */
  closeSignal(): AbortSignal;
  /** Counts memory until the response ends. Returns false once the connection is closed. */
  readonly holdBytes: (bytes: number) => boolean;
}

interface CallerCredential {
  readonly authenticator: Authenticator;
  /** The `Authorization` header. */
  readonly header: string | undefined;
  /** Its `command` is the name of the route. */
  readonly client: RequestClient;
}

/** Gives a handler access to the node and its metrics. Buckets enforce the caller's grants. */

export class RouteContext {
  readonly metrics: () => string | Promise<string>;
  readonly #backend: GatewayBackend;
  readonly #guard: ScopeGuard;
  readonly #caller: CallerCredential;
  readonly #upstash: () => Promise<UpstashLayer>;

  constructor(
    backend: GatewayBackend,
    metrics: () => string | Promise<string>,
    guard: ScopeGuard,
    caller: CallerCredential,
    upstash: () => Promise<UpstashLayer>,
  ) {
    this.#backend = backend;
    this.metrics = metrics;
    this.#guard = guard;
    this.#caller = caller;
    this.#upstash = upstash;
  }

  get readiness(): Readiness {
    return this.#backend.readiness;
  }

  get node(): ServedNode {
    return this.#backend.node;
  }

  get monitor(): ClusterMonitor {
    return this.#backend.monitor;
  }

  /** The caller's token, or undefined if the gateway requires none. */
  get access(): TokenAccess | undefined {
    return this.#caller.authenticator.access(this.#caller.header, this.#caller.client);
  }

  get client(): RequestClient {
    return this.#backend.clientOf(this.#guard);
  }

  /** Enforces the caller's grants, like a bucket. */
  get scope(): StoreScope {
    this.#backend.assertLayoutKnown();
    return this.#backend.scope(this.#guard);
  }

  /** Bypasses the caller's grants, so the handler must check `access`. */
  get rows(): RowBackend {
    return this.#backend.rows;
  }

  /** Bypasses the caller's grants, like `rows`. */
  buckets(): Promise<BucketListing> {
    return this.#backend.buckets();
  }

  /** Bypasses the caller's grants, like `rows`. */
  get queues(): QueueMonitor {
    return this.#backend.queues;
  }

  grants(): GrantsView {
    return this.#caller.authenticator.grantsOf(this.#caller.header);
  }

  bucket(name: string): AnyBucket {
    return this.#backend.bucket(name, this.#guard);
  }

  listedBucket(name: string): AnyBucket {
    return this.#backend.listedBucket(name, this.#guard);
  }

  rules(bucket: string): BucketRules {
    return this.#backend.rules(bucket);
  }

  /** Runs Redis commands with the caller's token. */
  async runRedis(
    request: Omit<UpstashRequest, "token" | "remote">,
  ): ReturnType<UpstashLayer["run"]> {
    const { authenticator, header, client } = this.#caller;
    const layer = await this.#upstash();
    const token = authenticator.logIn(header, client);
    return layer.run({ ...request, token, remote: client.address });
  }

  async status(): Promise<NodeStatus> {
    const isAdmin = this.grants().grants.includes("admin");
    const status = await this.monitor.ownStatus();
    return isAdmin ? status : withoutKeys(status);
  }
}
