/** Loads data when its inputs change. The Data view never polls, because reads cause repairs. */
import { useEffect, useState } from "preact/hooks";

export interface Loaded<T> {
  readonly data?: T;
  readonly error?: Error;
}

export function settle<T>(loading: Promise<T>): Promise<Loaded<T>> {
  return loading.then(
    (data) => ({ data }),
    (error: Error) => ({ error }),
  );
}

/** Returns an empty object until the load for exactly these inputs has finished. */
export function useLoad<T>(load: () => Promise<T>, inputs: readonly unknown[]): Loaded<T> {
  const id = JSON.stringify(inputs);
  const [state, setState] = useState<Loaded<T> & { readonly id?: string }>({});
  useEffect(() => {
    let isCurrent = true;
    void settle(load()).then((loaded) => isCurrent && setState({ ...loaded, id }));
    return () => (isCurrent = false);
  }, [id]);
  return state.id === id ? state : {};
}
