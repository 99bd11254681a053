/**
 * The first steps of a node: its directory, its port, and for one that joins the layout that names
 * it.
 *
 *     directory ─▶ port ─▶ layout        as a rule: what is held by another process ends it first
 *     port ─▶ layout ─▶ directory        when there is no directory yet: it is made for the cluster
 *                                        that was really found
 *
 * Of nodes that are all started alike some may have to found that cluster first (`founding.ts`).
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { IDENTITY_FILES } from "../../core/cluster/identity/identity-file.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import type { CheckedSettings } from "../config/cluster-settings.ts";
import { FoundersDoor } from "./founders-door.ts";
import { Founding } from "./founding.ts";
import { joinedLayout, type JoinSetup, refuseRemoved } from "./joining.ts";
import type { Listener } from "../transport/listener.ts";
import { advertisedAt, openStorage } from "./made-node.ts";

export interface OpenedNode {
  readonly storage: NodeStorage | undefined;
  /** Where it listens. */
  readonly bound: Address;
  /** For a node that joins, or once did by these settings. */
  readonly joined: Layout | undefined;
}

export type OpeningMeans = Pick<JoinSetup, "plant" | "names" | "signal" | "onFact">;

/** When it rejects nothing is open. */
export async function openNode(
  settings: CheckedSettings,
  listener: Listener,
  means: OpeningMeans,
): Promise<OpenedNode> {
  const isNew = settings.join.length > 0 && !isThere(settings);
  const storage = isNew ? undefined : await openStorage(settings);
  try {
    const changed = storage?.changedLayout;
    if (changed !== undefined) refuseRemoved(changed, settings.id);
    const bound = await listener.listen(settings.listen);
    try {
      const joined = await layoutFor(settings, listener, bound.port, changed, means);
      return { storage: isNew ? await openStorage(settings) : storage, bound, joined };
    } catch (error) {
      await listener.stop();
      throw error;
    }
  } catch (error) {
    await storage?.close(true);
    throw error;
  }
}

async function layoutFor(
  settings: CheckedSettings,
  listener: Listener,
  port: number,
  changed: Layout | undefined,
  means: OpeningMeans,
): Promise<Layout | undefined> {
  if (settings.join.length === 0) return undefined;
  if (changed?.node(settings.id) !== undefined) return changed;
  const address = formatAddress(advertisedAt(settings, port));
  if (settings.founders.length === 0) {
    return joinedLayout({ ...means, settings, address, founding: undefined });
  }
  const founding = new Founding(settings, address);
  const status = (): string => founding.status();
  listener.serve(new FoundersDoor({ settings, address, status, onFact: means.onFact }));
  return joinedLayout({ ...means, settings, address, founding });
}

function isThere({ storage }: CheckedSettings): boolean {
  if (storage === undefined) return false;
  return IDENTITY_FILES.some((file) => existsSync(join(storage.dir, file)));
}
