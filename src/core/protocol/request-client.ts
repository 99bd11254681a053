/** The sender of a request, as a slow request names it. It is not forwarded with the request. */

export const CLIENT_PROTOCOLS = ["local", "native", "http", "grpc", "redis"] as const;

export interface RequestClient {
  /** `local` is code in the node's own process. */
  readonly protocol: (typeof CLIENT_PROTOCOLS)[number];
  /** The remote end of the connection, as `host:port`. It is empty for `local`. */
  readonly address: string;
  /** The name of the client's token. */
  readonly token?: string | undefined;
  /** The name that a Redis client has set with `CLIENT SETNAME`. */
  readonly name?: string | undefined;
  /** The Redis command that has sent the request, if it is known. */
  readonly command?: string | undefined;
}

/** The sender of a run. */
export interface RunClient extends RequestClient {
  /** Returns the sender of a later command, which may be another connection with the same token. */
  readonly senderOfLater?: (at: number) => RequestClient;
}

export const LOCAL_CLIENT: RequestClient = { protocol: "local", address: "" };
