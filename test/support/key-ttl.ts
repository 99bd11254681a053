/** Sets key TTLs in a simulation. */
import { encodeMutation } from "#src/core/model/crdt/mutation.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import type { Client } from "#src/sim/cluster/client.ts";

/** Starts a mutation that sets the TTL of the whole key, like the Redis command PEXPIRE. */
export function expireAfter(client: Client, key: string, ms: number): ClientOperation {
  const value = encodeMutation({ dataType: undefined, steps: [{ kind: "expire-after", ms }] });
  const update = { operation: "mutate", value } as const;
  return client.sendForUpdate("mutate", { key }, { ...update, interpret: (parts) => parts }, {});
}
