/** A modal panel at the edge of the window. It is open for as long as it is rendered. */
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { Button } from "../../components/button.tsx";
import { useDataRoute } from "./data-route.ts";

interface SidePanelProps {
  readonly title: string;
  readonly subtitle: string;
  readonly children: ComponentChildren;
}

export function SidePanel({ title, subtitle, children }: SidePanelProps) {
  const { go } = useDataRoute();
  const dialog = useRef<HTMLDialogElement>(null);
  const hasInput = useRef(false);
  const id = useId();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const close = () => dialog.current?.close();
  return (
    <dialog
      ref={dialog}
      class="data-panel"
      aria-labelledby={id}
      onClose={() => go({})}
      onInput={() => (hasInput.current = true)}
      // A stray click beside the panel must not discard what was typed.
      onClick={({ target }) => target === dialog.current && !hasInput.current && close()}
    >
      <div class="stack" tabIndex={-1}>
        <div class="data-heading">
          <div>
            <small class="muted">{subtitle}</small>
            <h2 id={id}>{title}</h2>
          </div>
          <Button variant="quiet" onClick={close}>
            Close
          </Button>
        </div>
        {children}
      </div>
    </dialog>
  );
}
