/** The light and dark themes. The system's preference applies until the user chooses one. */
import { Button } from "./button.tsx";
import { Icon } from "./icon.tsx";

const THEME_KEY = "gramme-theme";

/** Call this before the first render. */
export function restoreTheme(): void {
  const theme = localStorage.getItem(THEME_KEY);
  if (theme !== null) document.documentElement.dataset["theme"] = theme;
}

function toggleTheme(): void {
  const preferred = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const current = document.documentElement.dataset["theme"] ?? preferred;
  localStorage.setItem(THEME_KEY, current === "dark" ? "light" : "dark");
  restoreTheme();
}

export function ThemeToggle() {
  return (
    <Button variant="quiet" aria-label="Switch theme" title="Switch theme" onClick={toggleTheme}>
      <Icon name="theme" />
    </Button>
  );
}
