/** Hash routing. `#/data?bucket=carts` is the view `data` with the parameter `bucket`. */
import { useEffect, useState } from "preact/hooks";

export interface PageRoute {
  readonly view: string;
  readonly params: URLSearchParams;
}

type Params = Readonly<Record<string, string | undefined>>;

/** Appends the parameters that are defined. */
export function pathOf(path: string, params: Params): string {
  const query = new URLSearchParams();
  for (const [name, value] of Object.entries(params)) {
    if (value !== undefined) query.set(name, value);
  }
  return query.size === 0 ? path : `${path}?${query}`;
}

export function hrefOf(view: string, params: Params = {}): string {
  return pathOf(`#/${view}`, params);
}

export function navigate(view: string, params: Params = {}): void {
  location.hash = hrefOf(view, params);
}

export function useRoute(): PageRoute {
  const [hash, setHash] = useState(location.hash);
  useEffect(() => {
    const update = () => setHash(location.hash);
    update();
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  const [, view = "", query = ""] = /^#\/([^?]*)\??(.*)$/.exec(hash) ?? [];
  return { view, params: new URLSearchParams(query) };
}
