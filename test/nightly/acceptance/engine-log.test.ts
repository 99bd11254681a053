/** Runs the engine acceptance tests on the `log` engine. */
import { acceptEngine } from "./engine-acceptance.ts";

acceptEngine("log");
