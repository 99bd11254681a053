/** A button. It submits a form only with `type="submit"`. */
import type { ComponentChildren } from "preact";

interface ButtonProps {
  readonly variant?: "default" | "primary" | "danger" | "quiet";
  readonly isSmall?: boolean;
  readonly type?: "button" | "submit";
  readonly disabled?: boolean;
  readonly title?: string | undefined;
  readonly "aria-label"?: string;
  readonly "aria-pressed"?: boolean;
  readonly onClick?: () => void;
  readonly children: ComponentChildren;
}

export function Button({ variant = "default", isSmall, type = "button", ...rest }: ButtonProps) {
  return <button type={type} class={`button ${variant}${isSmall ? " small" : ""}`} {...rest} />;
}
