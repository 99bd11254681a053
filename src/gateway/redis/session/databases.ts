/** The numbers of Redis databases. The catalogue maps them to buckets. */
import { DATABASES } from "../../../core/model/buckets/catalogue.ts";
import { parseBetween } from "../../../core/commands/arguments.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";

export const NO_SUCH_DATABASE = "ERR DB index is out of range";

export function parseDatabase(arg: Uint8Array | undefined): number {
  const database = parseBetween(arg, -(2n ** 31n), 2n ** 31n - 1n);
  if (database < 0 || database >= DATABASES) throw new CommandFailure(NO_SUCH_DATABASE);
  return database;
}
