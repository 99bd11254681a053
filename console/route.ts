/** Hash routing. `#/data?bucket=carts` is the view `data` with the parameter `bucket`. */
import { useEffect, useState } from "preact/hooks";

export interface PageRoute {
  readonly view: string;
  readonly params: URLSearchParams;
}

type Params = Readonly<Record<string, string>>;

export function hrefOf(view: string, params: Params = {}): string {
  const query = new URLSearchParams(params).toString();
  return `#/${view}${query === "" ? "" : `?${query}`}`;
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
