/** Calls the public HTTP API. Paths are relative ("v1/status"), so a proxy may add a prefix. */

/** An error response of the API, or a request that got no response (code `UNREACHABLE`). */
export class ApiError extends Error {
  readonly code: string;
  readonly remedy: string;
  /** The HTTP status, or 0 if there was no response. */
  readonly status: number;

  constructor(code: string, message: string, remedy: string, status: number) {
    super(message);
    this.code = code;
    this.remedy = remedy;
    this.status = status;
  }
}

export interface RequestOptions {
  readonly method?: "GET" | "PUT" | "PATCH" | "POST" | "DELETE";
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: BodyInit;
  readonly timeoutMs?: number;
  /** Replaces the timeout, for a response that has no end. */
  readonly signal?: AbortSignal;
}

const TOKEN_KEY = "gramme-token";
const TIMEOUT_MS = 30_000;

/** The token is in session storage, so it is removed when the tab closes. */
export function storedToken(): string | undefined {
  return sessionStorage.getItem(TOKEN_KEY) ?? undefined;
}

export function storeToken(token: string | undefined): void {
  if (token === undefined) sessionStorage.removeItem(TOKEN_KEY);
  else sessionStorage.setItem(TOKEN_KEY, token);
}

/** Sends a request with the token. Rejects with an ApiError unless the status is below 400. */
export async function request(path: string, options: RequestOptions = {}): Promise<Response> {
  const { method = "GET", body = null, timeoutMs = TIMEOUT_MS } = options;
  const token = storedToken();
  const headers = { ...(token && { authorization: `Bearer ${token}` }), ...options.headers };
  const signal = options.signal ?? AbortSignal.timeout(timeoutMs);
  const response = await fetch(path, { method, headers, body, signal }).catch(() => {
    throw unreachable(method);
  });
  if (response.status >= 400) throw await errorOf(response);
  return response;
}

export async function getJson<T>(path: string, options: RequestOptions = {}): Promise<T> {
  const response = await request(path, options);
  return (await response.json().catch(() => {
    throw unreachable(options.method ?? "GET");
  })) as T;
}

/** Resolves with the JSON response, or with undefined if the status is 204. */
export async function postJson<T>(path: string, document: unknown = {}): Promise<T> {
  const headers = { "content-type": "application/json" };
  const response = await request(path, { method: "POST", headers, body: JSON.stringify(document) });
  return (response.status === 204 ? undefined : await response.json()) as T;
}

function unreachable(method: string): ApiError {
  const remedy =
    method === "GET"
      ? "Check that the node is running, or open the console of another node"
      : "The request may have been applied, so check before you repeat it";
  return new ApiError("UNREACHABLE", "the node did not respond", remedy, 0);
}

async function errorOf(response: Response): Promise<ApiError> {
  const { status } = response;
  const document = (await response.json().catch(() => undefined)) as
    | { readonly error?: Pick<ApiError, "code" | "message" | "remedy"> }
    | undefined;
  const error = document?.error;
  if (error?.code !== undefined) {
    // A message may repeat the code and the remedy, which are displayed separately.
    const problem = error.message
      .replace(`${error.code}: `, "")
      .replace(error.remedy ? `. ${error.remedy}.` : /\.$/, "");
    return new ApiError(error.code, problem, error.remedy, status);
  }
  const remedy = "Check the node, and any proxy in front of it";
  return new ApiError("BAD_RESPONSE", `the response has status ${status}`, remedy, status);
}
