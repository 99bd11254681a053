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
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import type { NodeListener } from "../transport/listener.ts";
import { BootstrapListener, Bootstrap } from "./bootstrap.ts";
import { joinCluster, type JoinDeps, rejectIfRemoved } from "./join.ts";
import { resolveAdvertise, openStorage } from "./create-node.ts";

export interface OpenedNode {
  readonly storage: NodeStorage | undefined;
  /** Where it listens. */
  readonly bound: Address;
  /** For a node that joins, or once did by these settings. */
  readonly joined: Layout | undefined;
}

export type OpenNodeDeps = Pick<JoinDeps, "socketEnv" | "resolver" | "signal" | "onEvent">;

/** When it rejects nothing is open. */
export async function openNode(
  settings: ResolvedSettings,
  listener: NodeListener,
  deps: OpenNodeDeps,
): Promise<OpenedNode> {
  const isNew = settings.join.length > 0 && !hasIdentityFile(settings);
  const storage = isNew ? undefined : await openStorage(settings);
  try {
    const persisted = storage?.persistedLayout;
    if (persisted !== undefined) rejectIfRemoved(persisted, settings.id);
    const bound = await listener.listen(settings.listen);
    try {
      const joined = await resolveJoinLayout(settings, listener, bound.port, persisted, deps);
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

async function resolveJoinLayout(
  settings: ResolvedSettings,
  listener: NodeListener,
  port: number,
  persisted: Layout | undefined,
  deps: OpenNodeDeps,
): Promise<Layout | undefined> {
  if (settings.join.length === 0) return undefined;
  if (persisted?.node(settings.id) !== undefined) return persisted;
  const address = formatAddress(resolveAdvertise(settings, port));
  if (settings.initialMembers.length === 0) {
    return joinCluster({ ...deps, settings, address, bootstrap: undefined });
  }
  const bootstrap = new Bootstrap(settings, address);
  const status = (): string => bootstrap.status();
  listener.serve(new BootstrapListener({ settings, address, status, onEvent: deps.onEvent }));
  return joinCluster({ ...deps, settings, address, bootstrap });
}

function hasIdentityFile({ storage }: ResolvedSettings): boolean {
  if (storage === undefined) return false;
  return IDENTITY_FILES.some((file) => existsSync(join(storage.dir, file)));
}
