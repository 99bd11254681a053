/** Tells when the keys of a query may have changed, from the bucket's change feed. */
import { useEffect, useState } from "preact/hooks";
import { request } from "../../api/client.ts";

interface Changes {
  /** It rises each time the feed has started. Keys that are read afterward miss no change. */
  readonly count: number;
  readonly error?: Error;
}

const INTERVAL_MS = 1_000;
const RETRY_MS = 3_000;

/**
 * The feed is closed at its first change, and opened again at most once per second. The cost of a
 * busy bucket is therefore bounded. Without a URL, or while the tab is hidden, no feed is open.
 */
export function useChanges(url: string | undefined): Changes {
  const [changes, setChanges] = useState<Changes>({ count: 0 });
  const [isHidden, setHidden] = useState(document.hidden);
  useEffect(() => {
    const update = () => setHidden(document.hidden);
    document.addEventListener("visibilitychange", update);
    return () => document.removeEventListener("visibilitychange", update);
  }, []);
  useEffect(() => {
    if (url === undefined || isHidden) return undefined;
    const stop = new AbortController();
    const follow = async () => {
      while (!stop.signal.aborted) {
        let pause = sleep(INTERVAL_MS);
        try {
          const { body } = await request(url, { signal: stop.signal });
          setChanges(({ count }) => ({ count: count + 1 }));
          await untilChange(body!);
        } catch (error) {
          if (!stop.signal.aborted) setChanges(({ count }) => ({ count, error: error as Error }));
          pause = sleep(RETRY_MS);
        }
        await pause;
      }
    };
    void follow();
    return () => stop.abort();
  }, [url, isHidden]);
  return changes;
}

/** It also resolves when the feed ends. */
async function untilChange(body: NonNullable<Response["body"]>): Promise<void> {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  for (let text = ""; !text.includes("\nevent: change\n");) {
    const { value, done } = await reader.read();
    if (done) return;
    text = text.slice(-32) + value;
  }
  await reader.cancel();
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
