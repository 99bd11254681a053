/** The log of `gramme start`. Its library is loaded only for a node that writes one. */
import type { HostFact } from "../../server/runtime/host-fact.ts";
import type { LogLevel } from "../../server/telemetry/fact-levels.ts";
import { SLOW_MS } from "../../server/config/schema/process-rows.ts";
import { remarkInto } from "../shared/output.ts";

export interface LogFlags {
  readonly log?: LogLevel;
  readonly logSlow?: number;
}

/** What hears the facts. Who asks for slow requests has asked for a log. */
export async function logOf(id: string, flags: LogFlags): Promise<(fact: HostFact) => void> {
  if (flags.log === undefined && flags.logSlow === undefined) return () => {};
  const { FactLog, stderrLogger } = await import("../../server/telemetry/fact-log.ts");
  const logger = stderrLogger(id, flags.log ?? "info");
  remarkInto(logger);
  const facts = new FactLog(logger, flags.logSlow ?? SLOW_MS);
  return (fact) => facts.onFact(fact);
}
