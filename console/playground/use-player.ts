/** Connects the page to the simulator in its thread. */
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
  const thread = useMemo(() => new Worker("bundle/playground-thread.js", { type: "module" }), []);
  const [frame, setFrame] = useState<PlayerFrame>();
  const [problem, setProblem] = useState<string>();
  const send = (command: PlayerCommand) => {
    setProblem(undefined);
    thread.postMessage(command);
  };
  useEffect(() => {
    let scheduled = 0;
    let tickedAt: number | undefined;
    const tick = (now: number) => {
      const elapsedMs = Math.min(now - (tickedAt ?? now), TICK_MS_MAX);
      tickedAt = now;
      thread.postMessage({ kind: "tick", elapsedMs } satisfies PlayerCommand);
    };
    // Each frame requests the next one, so ticks do not queue up behind a slow thread.
    thread.onmessage = ({ data }: MessageEvent<PlayerFrame>) => {
      setFrame(data);
      if (data.problem !== undefined) setProblem(data.problem);
      cancelAnimationFrame(scheduled);
      if (data.isPlaying) scheduled = requestAnimationFrame(tick);
      else tickedAt = undefined;
    };
    thread.onerror = ({ message }) =>
      setProblem(`The simulator has stopped: ${message || "its script could not be loaded"}.`);
    const open = () => send({ kind: "open", link: location.hash.slice(1) });
    open();
    addEventListener("hashchange", open);
    return () => {
      removeEventListener("hashchange", open);
      thread.terminate();
    };
  }, []);
  return { frame, problem, send };
}
