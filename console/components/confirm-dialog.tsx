/** Asks before a destructive action. The dialog is open for as long as it is rendered. */
import type { ComponentChildren } from "preact";
import { useId, useLayoutEffect, useRef } from "preact/hooks";
import { Button } from "./button.tsx";

interface ConfirmDialogProps {
  readonly title: string;
  /** Names the action, such as "Delete key". */
  readonly confirmLabel: string;
  readonly onConfirm: () => void;
  /** Called after a confirmation as well as after a cancellation. */
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}

export function ConfirmDialog(props: ConfirmDialogProps) {
  const { title, confirmLabel, onConfirm, onClose, children } = props;
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => dialog.current?.showModal(), []);
  const close = () => dialog.current?.close();
  const confirm = () => {
    close();
    onConfirm();
  };
  return (
    <dialog ref={dialog} aria-labelledby={id} onClose={onClose}>
      <div class="stack">
        <h2 id={id}>{title}</h2>
        <div>{children}</div>
        <div class="row end">
          <Button onClick={close}>Cancel</Button>
          <Button variant="danger" onClick={confirm}>
            {confirmLabel}
          </Button>
        </div>
      </div>
    </dialog>
  );
}
