/** The system does not let a node listen where it was told to. */
import { CommandError, EXIT } from "../shared/exit-codes.ts";

/** The end that it means; what is another error comes back as it was. */
export function listenFailure(error: unknown, listen: string): unknown {
  const { code } = error as NodeJS.ErrnoException;
  if (code === "EADDRINUSE") {
    const port = listen.slice(listen.lastIndexOf(":") + 1);
    const message = `port ${port} is in use: something else listens at ${listen}`;
    return new CommandError(EXIT.usage, message, "stop that, or choose another port");
  }
  if (code === "EADDRNOTAVAIL" || code === "EACCES" || code === "ENOTFOUND") {
    return new CommandError(EXIT.usage, `listen: cannot listen at ${listen}: ${code}`);
  }
  return error;
}
