/** Labels an input, select or textarea. */
import type { ComponentChildren } from "preact";

interface FieldProps {
  readonly label: string;
  readonly help?: ComponentChildren;
  readonly children: ComponentChildren;
}

export function Field({ label, help, children }: FieldProps) {
  return (
    <div class="field">
      <label>
        <span>{label}</span>
        {children}
      </label>
      {help && <small class="muted">{help}</small>}
    </div>
  );
}
