/**
 * Decides which web pages may call the gateway. Cookies are never allowed, because the gateway
 * reads a token only from the `Authorization` header.
 */
import type { IncomingMessage } from "node:http";
import { HttpError } from "./http-error.ts";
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

/**
 * Without tokens, any page in an operator's browser can reach the gateway. Such a page cannot read
 * the response, so this refuses the requests that have an effect.
 */
export function assertSameSite(request: IncomingMessage, route: Route): void {
  if ((route.method === "GET" && route.changesState !== true) || !isCrossSite(request)) return;
  throw new HttpError(
    "FORBIDDEN",
    "a gateway without tokens does not accept changes or feeds from pages of other sites",
    "Serve the page from the same site as the gateway, or add its origin to --http-cors-origins",
  );
}

function isCrossSite({ method, headers }: IncomingMessage): boolean {
  // Unlike `Origin`, this header does not depend on the `Host` that a proxy forwards.
  const site = headers["sec-fetch-site"];
  if (site !== undefined) return site === "cross-site";
  // Browsers send it only to HTTPS and loopback URLs. For other URLs, they name the page.
  const page = headers.origin ?? headers.referer;
  if (page !== undefined) return !URL.canParse(page) || new URL(page).host !== headers.host;
  // A page can hide its name in a GET, such as that of an image, but not the browser's name.
  const isRead = method === "GET" || method === "HEAD";
  return isRead && headers["user-agent"]?.startsWith("Mozilla/") === true;
}
