/** Loads a JSON document of the API, and reloads it while the tab is visible. */
import { useEffect, useState } from "preact/hooks";
import { type ApiError, getJson } from "./client.ts";

export interface Polled<T> {
  /** The last document that was loaded. It is kept when a later request fails. */
  readonly data: T | undefined;
  /** The error of the last request, if it failed. */
  readonly error: ApiError | undefined;
  /** True until the first request after a refresh or a change of path has finished. */
  readonly isLoading: boolean;
  readonly refresh: () => void;
}

interface PollState<T> {
  readonly path?: string;
  readonly refreshes?: number;
  readonly data?: T | undefined;
  readonly error?: ApiError;
}

/** A paused node accepts the connection and never responds. */
const TIMEOUT_MS = 6_000;

/** Without a path, nothing is loaded. Without an interval, the document is loaded once. */
export function usePoll<T>(path: string | undefined, intervalMs?: number): Polled<T> {
  const [state, setState] = useState<PollState<T>>({});
  const [refreshes, setRefreshes] = useState(0);
  useEffect(() => {
    if (path === undefined) return undefined;
    const stop = new AbortController();
    let timer: number | undefined;
    const load = async () => {
      try {
        const data = await getJson<T>(path, { timeoutMs: TIMEOUT_MS });
        if (!stop.signal.aborted) setState({ path, refreshes, data });
      } catch (error) {
        if (stop.signal.aborted) return;
        const kept = (last: PollState<T>) => (last.path === path ? last.data : undefined);
        setState((last) => ({ path, refreshes, data: kept(last), error: error as ApiError }));
      }
      if (intervalMs === undefined || stop.signal.aborted) return;
      timer = setTimeout(loadWhenVisible, intervalMs);
    };
    const loadWhenVisible = () => {
      if (!document.hidden) return void load();
      const options = { once: true, signal: stop.signal };
      document.addEventListener("visibilitychange", loadWhenVisible, options);
    };
    void load();
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [path, intervalMs, refreshes]);
  const { data, error } = state.path === path ? state : {};
  const isLoading = path !== undefined && (state.path !== path || state.refreshes !== refreshes);
  return { data, error, isLoading, refresh: () => setRefreshes((count) => count + 1) };
}
