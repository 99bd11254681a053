/** The address of the Data view, such as `#/data?bucket=orders&prefix=["ada"]&key=["ada",17]`. */
import { hrefOf, useRoute } from "../../route.ts";
import type { KeyQuery } from "./requests.ts";

/** An empty text removes a parameter. */
type Change = Partial<KeyQuery> & { readonly key?: string; readonly panel?: "new" | "settings" };

export function useDataRoute() {
  const { params } = useRoute();
  const get = (name: string) => params.get(name) ?? "";
  const query: KeyQuery = {
    index: get("index"),
    prefix: get("prefix"),
    start: get("start"),
    end: get("end"),
    reverse: get("reverse"),
  };
  /** Keeps the bucket and the query, and closes the side panel unless the change opens one. */
  const hrefWith = (change: Change) => {
    const all = Object.entries({ bucket: get("bucket"), jobs: get("jobs"), ...query, ...change });
    return hrefOf("data", Object.fromEntries(all.filter(([, value]) => value !== "")));
  };
  const go = (change: Change) => void (location.hash = hrefWith(change));
  return {
    bucket: get("bucket"),
    key: get("key"),
    panel: get("panel"),
    jobs: get("jobs"),
    query,
    hrefWith,
    go,
  };
}
