/** The state that all views share: the token's grants, and one poll of the cluster's state. */
import { createContext } from "preact";
import { useContext } from "preact/hooks";
import type { ClusterView, GrantsView } from "#src/core/node/reports/cluster-view.ts";
import type { Polled } from "./use-poll.ts";

/** Decides which controls are shown. The API enforces the grants. */
export interface Grants {
  readonly canMonitor: boolean;
  readonly isAdmin: boolean;
  /** `path` is "bucket/key", or a prefix of it. A tuple is written as a JSON array. */
  readonly can: (permission: "read" | "write", path: string) => boolean;
}

function covers(grant: string, wanted: string): boolean {
  if (grant.endsWith("]")) return wanted === grant || wanted.startsWith(`${grant.slice(0, -1)},`);
  const isTuple = /^[^/]*\/\[/.test(wanted);
  if (isTuple && !/^[^/]*\/?\*$/.test(grant)) return false;
  return grant.endsWith("*") && wanted.startsWith(grant.slice(0, -1));
}

export function grantsOf({ isTokenRequired, grants: named }: GrantsView): Grants {
  const grants = named.flatMap((grant) => {
    const queue = /^queue (.+)/.exec(grant)?.[1];
    return queue === undefined ? [grant] : [`read ${queue}/*`, `write ${queue}/*`];
  });
  const isAdmin = !isTokenRequired || grants.includes("admin");
  return {
    isAdmin,
    canMonitor: isAdmin || grants.includes("monitor"),
    can: (permission, path) =>
      !isTokenRequired || grants.some((grant) => covers(grant, `${permission} ${path}`)),
  };
}

export const GrantsContext = createContext(grantsOf({ isTokenRequired: false, grants: [] }));

export const ClusterContext = createContext<Polled<ClusterView>>({
  data: undefined,
  error: undefined,
  isLoading: false,
  refresh: () => {},
});

export function useGrants(): Grants {
  return useContext(GrantsContext);
}

/** `data` stays undefined without the `monitor` grant. The frame displays the error. */
export function useCluster(): Polled<ClusterView> {
  return useContext(ClusterContext);
}
