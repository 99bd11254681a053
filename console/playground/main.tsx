/** The entry point of the playground. */
import { render } from "preact";
import { restoreTheme } from "../components/theme.tsx";
import { Playground } from "./playground.tsx";

restoreTheme();
render(<Playground />, document.getElementById("app")!);
