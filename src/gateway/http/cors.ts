/**
 * Lets the pages of listed origins call the gateway. Cookies are never allowed, because the gateway
 * reads a token only from the `Authorization` header.
 */
import type { IncomingMessage } from "node:http";
import { RESPONSE_HEADERS } from "./request-options.ts";
import type { HttpResponse } from "./response.ts";
import type { Route } from "./route.ts";

const PREFLIGHT_MAX_AGE_S = 600;
const EXPOSED_HEADERS = [...Object.keys(RESPONSE_HEADERS), "Retry-After"].join(", ");

export class Cors {
  readonly #origins: ReadonlySet<string | undefined>;
  readonly #preflight: HttpResponse;

  constructor(origins: readonly string[], routes: readonly Route[]) {
    this.#origins = new Set(origins);
    const methods = new Set(routes.map(({ method }) => method));
    const names = routes.flatMap(({ parameters }) => {
      return parameters.filter((each) => each.in === "header").map(({ name }) => name);
    });
    const allowed = new Set(["Authorization", "Content-Type", ...names]);
    const headers = {
      "access-control-allow-methods": [...methods].join(", "),
      "access-control-allow-headers": [...allowed].join(", "),
      "access-control-max-age": String(PREFLIGHT_MAX_AGE_S),
    };
    this.#preflight = { status: 204, headers };
  }

  allows({ headers }: IncomingMessage): boolean {
    return this.#origins.has(headers.origin);
  }

  /** Returns the response to a preflight request of a listed origin. It needs no token. */
  preflight(request: IncomingMessage): HttpResponse | undefined {
    return request.method === "OPTIONS" && this.allows(request) ? this.#preflight : undefined;
  }

  /** Adds the headers that let a page of a listed origin read the response. */
  share(request: IncomingMessage, response: HttpResponse): HttpResponse {
    if (!this.allows(request)) return response;
    const headers = {
      ...response.headers,
      "access-control-allow-origin": request.headers.origin!,
      "access-control-expose-headers": EXPOSED_HEADERS,
    };
    return { ...response, headers };
  }
}
