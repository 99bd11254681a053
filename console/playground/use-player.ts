/** Connects the page to the simulator in its web worker. */
import { useEffect, useMemo, useState } from "preact/hooks";
import type { PlaygroundAction } from "#src/sim/playground/actions.ts";
import type { PlayerCommand, PlayerFrame } from "#src/sim/playground/player.ts";

export interface Controls {
  readonly frame: PlayerFrame;
  readonly send: (command: PlayerCommand) => void;
  readonly act: (action: PlaygroundAction) => void;
}

/** A tab that was hidden continues where it stopped, instead of catching up. */
const TICK_MS_MAX = 250;

export function usePlayer() {
  const worker = useMemo(() => new Worker("bundle/playground-worker.js", { type: "module" }), []);
  const [frame, setFrame] = useState<PlayerFrame>();
  const [problem, setProblem] = useState<string>();
  const send = (command: PlayerCommand) => {
    setProblem(undefined);
    worker.postMessage(command);
  };
  useEffect(() => {
    let scheduled = 0;
    let tickedAt: number | undefined;
    const tick = (now: number) => {
      const elapsedMs = Math.min(now - (tickedAt ?? now), TICK_MS_MAX);
      tickedAt = now;
      worker.postMessage({ kind: "tick", elapsedMs } satisfies PlayerCommand);
    };
    // Each frame requests the next one, so ticks do not queue up behind a slow worker.
    worker.onmessage = ({ data }: MessageEvent<PlayerFrame>) => {
      setFrame(data);
      if (data.problem !== undefined) setProblem(data.problem);
      cancelAnimationFrame(scheduled);
      if (data.isPlaying) scheduled = requestAnimationFrame(tick);
      else tickedAt = undefined;
    };
    worker.onerror = ({ message }) =>
      setProblem(`The simulator has stopped: ${message || "its script could not be loaded"}.`);
    const open = () => send({ kind: "open", link: location.hash.slice(1) });
    open();
    addEventListener("hashchange", open);
    return () => {
      removeEventListener("hashchange", open);
      worker.terminate();
    };
  }, []);
  return { frame, problem, send };
}
