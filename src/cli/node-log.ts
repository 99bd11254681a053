/** The log of `gramme start`. Its library is loaded only for a node that writes one. */
import type { HostFact } from "../host/host-fact.ts";
import type { LogLevel } from "../logs/fact-levels.ts";
import { SLOW_MS } from "../settings/process-rows.ts";
import { remarkInto } from "./output.ts";

export interface LogFlags {
  readonly log?: LogLevel;
  readonly logSlow?: number;
}

/** What hears the facts. Who asks for slow requests has asked for a log. */
export async function logOf(id: string, flags: LogFlags): Promise<(fact: HostFact) => void> {
  if (flags.log === undefined && flags.logSlow === undefined) return () => {};
  const { FactLog, stderrLogger } = await import("../logs/fact-log.ts");
  const logger = stderrLogger(id, flags.log ?? "info");
  remarkInto(logger);
  const facts = new FactLog(logger, flags.logSlow ?? SLOW_MS);
  return (fact) => facts.onFact(fact);
}
