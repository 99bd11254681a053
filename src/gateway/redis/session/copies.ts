/**
 * How many owners hold a write by now. Its answer has named those that held it then; of the others
 * a read tells who holds all that those hold, and brings it to who does not.
 */
import type { Line } from "../../../client/request/call.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { bitCount } from "../../../core/replication/coordinator/quorum.ts";
import { clientRequest } from "../../../core/protocol/requests.ts";
import { askBy } from "./keyspace.ts";
import type { Written } from "./receipts.ts";

export async function lookForCopies(
  line: Line,
  written: Written,
  owners: number,
  timeoutMs: number,
): Promise<void> {
  const { key } = written;
  for (let r = owners; r > bitCount(written.held); r--) {
    try {
      const request = clientRequest({ operation: "get", key, r, pr: r, timeoutMs });
      const { answered, held, epoch } = (await askBy(line, request, { retries: 0 })).receipt;
      // What others agree on says nothing, unless one of them is known to hold it.
      if (epoch === written.epoch && (answered & written.held) !== 0) written.held |= held;
      else if (r === owners) Object.assign(written, { held, epoch });
      return;
    } catch (error) {
      if (!GrammeError.is(error)) throw error;
    }
  }
}
