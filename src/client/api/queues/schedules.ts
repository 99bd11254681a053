/** The times of a schedule. */
import { invalidOption } from "../../request/call-options.ts";
import { GrammeError } from "../../request/gramme-error.ts";

/** Returns the first time of a cron expression after `afterMs`, or undefined if it has none. */
export async function nextTimeOf(
  cron: string,
  timeZone: string,
  afterMs: number,
): Promise<number | undefined> {
  // The library would read a text with a colon as a single date.
  if (typeof cron !== "string" || cron.includes(":")) {
    throw invalidOption("cron", 'a cron expression, such as "0 7 * * *"', cron);
  }
  try {
    new Intl.DateTimeFormat("en", { timeZone });
  } catch {
    throw invalidOption("timeZone", 'an IANA time zone, such as "Europe/Paris"', timeZone);
  }
  const { Cron } = await import("croner");
  try {
    return new Cron(cron, { timezone: timeZone }).nextRun(new Date(afterMs))?.getTime();
  } catch (cause) {
    const reason = (cause as Error).message.replace(/\.$/, "");
    throw new GrammeError("INVALID_ARGUMENT", `invalid cron expression: ${reason}`, { cause });
  }
}
