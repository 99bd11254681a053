/** The access token of a client, which the application can supply through a function. */
import { GrammeError } from "../request/gramme-error.ts";
import { checkToken, type RemoteOptions } from "./remote-options.ts";
import { withTimeout } from "./with-timeout.ts";

/** Returns the current token. Only the cause of an error can contain text from the function. */
export async function readToken({
  token,
  connectTimeoutMs,
}: RemoteOptions): Promise<string | undefined> {
  if (typeof token !== "function") return token;
  const result = await withTimeout<{ value: unknown } | { cause: unknown }>(
    connectTimeoutMs,
    (settle) => {
      new Promise((resolve) => resolve(token())).then(
        (value) => settle({ value }),
        (cause: unknown) => settle({ cause }),
      );
      return () => {};
    },
  );
  if (result === undefined || "cause" in result) {
    const problem = result ? "has thrown" : `has not returned within ${connectTimeoutMs} ms`;
    const remedy = "Check the source from which it reads the token";
    throw new GrammeError("FORBIDDEN", `the function in the option token ${problem}`, {
      remedy,
      ...result,
    });
  }
  checkToken(result.value);
  return result.value;
}
