/** Gives a cluster the reports that a named consumer and a continuous backup send. */
import { JournalReader } from "#src/client/journal/journal-reader.ts";
import { RemoteClient } from "#src/client/remote/remote-client.ts";
import type { RemoteOptions } from "#src/client/remote/remote-options.ts";
import { ALL_BUCKETS, BACKUP_CONSUMER } from "#src/core/journal/reads.ts";

/** The backup is then an hour behind, and so is the consumer "indexer" of the bucket "lagging". */
export async function reportLags(
  addresses: readonly string[],
  options: Partial<RemoteOptions> = {},
): Promise<void> {
  const client = await RemoteClient.connect(addresses, options);
  try {
    for (const [journal, consumer] of [
      [ALL_BUCKETS, BACKUP_CONSUMER],
      ["lagging", "indexer"],
    ] as const) {
      const reader = await JournalReader.open(client, { journal, leaseMs: 600_000 });
      reader.report(consumer, reader.start.time - 3_600_000_000);
      await reader.next();
      reader.close();
    }
  } finally {
    await client.close();
  }
}
