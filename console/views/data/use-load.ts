/** Loads data when its inputs change. */
import { useEffect, useRef, useState } from "preact/hooks";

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

/**
 * Returns an empty object until the load for exactly these inputs has finished. A new `revision`
 * loads again once the running load has finished, and the last result stays in the meantime.
 */
export function useLoad<T>(
  load: () => Promise<T>,
  inputs: readonly unknown[],
  revision = 0,
): Loaded<T> {
  const id = JSON.stringify(inputs);
  const [state, setState] = useState<Loaded<T> & { id?: string; revision?: number }>({});
  const running = useRef<{ readonly id: string } | undefined>(undefined);
  useEffect(() => {
    if (running.current?.id === id) return;
    running.current = undefined;
    if (state.id === id && state.revision === revision) return;
    const started = (running.current = { id });
    void settle(load()).then((loaded) => {
      if (running.current !== started) return;
      running.current = undefined;
      setState({ ...loaded, id, revision });
    });
  }, [id, revision, state]);
  return state.id === id ? state : {};
}
