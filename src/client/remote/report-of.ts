/** What one node says of itself when an operator asks it, or why it has said nothing. */
import type { DoorFailed } from "../../core/retry/door-outcome.ts";
import { unavailable } from "../../core/retry/door-outcome.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { formatAddress } from "../../net/tcp/address.ts";
import type { Connection } from "./connection.ts";
import { inTime } from "./in-time.ts";

interface Told<Report> {
  readonly report: Report;
}

/** Asks, and answers how to give the question up. */
type Question<Report> = (
  connection: Connection,
  settle: (told?: Told<Report>) => void,
) => () => void;

/** Without a connection there is no way to the node. */
export async function reportOf<Report>(
  node: NodeId,
  connection: Connection | undefined,
  timeoutMs: number,
  question: Question<Report>,
): Promise<Report | DoorFailed> {
  if (connection === undefined) return unavailable(`no way to ${node} is known`);
  const told = await inTime<Told<Report>>(timeoutMs, (settle) => question(connection, settle));
  return told?.report ?? untold(connection, timeoutMs);
}

export function untold(connection: Connection, timeoutMs: number): DoorFailed {
  const isOpen = connection.retryAt === undefined;
  const reason = isOpen ? `no answer within ${timeoutMs} ms` : connection.lossReason;
  return unavailable(`${formatAddress(connection.address)}: ${reason}`);
}
