/** Tracks a request that the user starts, for a button's disabled state and an error message. */
import { useState } from "preact/hooks";

export interface Action {
  readonly isRunning: boolean;
  readonly error: Error | undefined;
  readonly run: (work: () => Promise<unknown>) => void;
}

export function useAction(): Action {
  const [state, setState] = useState<Omit<Action, "run">>({ isRunning: false, error: undefined });
  const run = (work: () => Promise<unknown>) => {
    setState({ isRunning: true, error: undefined });
    work().then(
      () => setState({ isRunning: false, error: undefined }),
      (error: Error) => setState({ isRunning: false, error }),
    );
  };
  return { ...state, run };
}
