/**
 * The identity that a node stores next to its rows. It lets the next boot avoid reissuing any dot
 * of this one (the principle of unique versions).
 *
 *     clusterId, nodeId   the owner of the data; a configuration with other IDs is rejected
 *     actor               identifies the data; replaced whenever the data may be older than the
 *                         dots that it issued
 *     generation          counts boots, so that peers can order two boots
 *     leaseEnd            no epoch at or above this was ever issued
 *     bootFloor           dots with epochs up to this may exist elsewhere but be lost here
 *     isClean             the process shut down cleanly with all data stored
 *     isVerified          false while the rows may be an old copy holding values whose tombstones
 *                         other nodes have collected (see `restore-check.ts`)
 *     dirFingerprint      identifies the directory; empty if the host cannot identify it
 *     rows                the store's ID and write count at the last boot or clean shutdown;
 *                         undefined if not recorded yet
 *     layout              a digest of the key placement settings; empty if the host records none
 *
 * It is written before the node sends any message, and again before the lease is extended.
 */
import type { ActorId } from "../../model/causality/actor.ts";
import type { StoreMark } from "../../storage/store-mark.ts";

export interface NodeIdentity {
  readonly clusterId: string;
  readonly nodeId: string;
  readonly actor: ActorId;
  readonly generation: number;
  readonly leaseEnd: number;
  readonly bootFloor: number;
  readonly isClean: boolean;
  readonly isVerified: boolean;
  /**
   * True if an unverified node ran before the restore was detected. It may then have learned a GC
   * epoch that is later than that of its rows.
   */
  readonly hasLaterGcEpoch: boolean;
  readonly dirFingerprint: string;
  readonly rows: StoreMark | undefined;
  readonly layout: string;
}
